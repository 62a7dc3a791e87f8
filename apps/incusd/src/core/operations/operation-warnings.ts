import type { Caller } from '../access/caller.js';
import type { Operation } from './operation.js';

const sentences = new WeakMap<object, Set<string>>();

/** Adds sentences to the warning of an operation, which clients print. */
export function warningsOf(operation: Pick<Operation, 'updateMetadata'>): (text: string) => void {
  return (text) => {
    const texts = sentences.get(operation) ?? new Set<string>();
    sentences.set(operation, texts.add(text));
    operation.updateMetadata({ x_warning: [...texts].join('. ') });
  };
}

/** The caller for the work of an operation. The operation carries its warnings, also those that come before the reply. */
export const warningThrough = (operation: Operation, caller: Caller): Caller => ({
  ...caller,
  warn: warningsOf(operation),
});
