import type { Caller } from '../access/caller.js';
import type { Operation } from './operation.js';

/** The caller for the work of an operation. The reply has been sent by then, so the operation carries the warning. */
export const warningThrough = (operation: Operation, caller: Caller): Caller => ({
  ...caller,
  warn: (text) => operation.updateMetadata({ x_warning: text }),
});
