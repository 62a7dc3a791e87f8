/** What the table does about a configuration key or a device option. */

export type Coverage =
  /** The beginnings of the IDs of its rows. */
  | { readonly rows: readonly string[] }
  /** It restricts a guest, but no row can try it. */
  | { readonly untried: string }
  | typeof RESTRICTS_NOTHING;

/** It describes the guest, gives it something, or restricts the daemon's clients. */
export const RESTRICTS_NOTHING = 'restricts nothing';

export const rows = (...beginnings: string[]): Coverage => ({ rows: beginnings });
export const untried = (reason: string): Coverage => ({ untried: reason });

export const each = <const Key extends string>(coverage: Coverage, keys: readonly Key[]): Record<Key, Coverage> =>
  Object.fromEntries(keys.map((key) => [key, coverage])) as Record<Key, Coverage>;
