import type { Tx } from '@incus/db/store/store.js';
import type { Caller } from '../core/access/caller.js';
import { port } from '../core/port.js';

/** The people with whom projects are shared (decision 147). */
export interface Colleagues {
  /** Ends every way in of those who have lost their last project. @returns For {@link forgetTokens}. */
  removeDeparted(tx: Tx, caller: Caller): Promise<number[]>;
  /** Call it after the commit that has deleted them. */
  forgetTokens(ids: readonly number[]): void;
}
export const Colleagues = port('Colleagues');
