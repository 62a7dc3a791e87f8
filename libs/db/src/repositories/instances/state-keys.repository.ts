/** The key that seals the saved states of containers. See `docs/decisions/0151-containers-keep-their-memory.md`. */
import type { Tx, View } from '../../store/store.js';

export const findStateKey = (view: View): string | undefined => view.get<{ secret: string }>('SELECT secret FROM state_keys')?.secret;

/** @returns The stored key, which is `fresh` only if there was none. */
export function ensureStateKey(tx: Tx, fresh: string): string {
  const stored = findStateKey(tx);
  if (stored === undefined) tx.run('INSERT INTO state_keys (secret) VALUES (?)', fresh);
  return stored ?? fresh;
}
