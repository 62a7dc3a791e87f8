/**
 * The key of a map that a filter means: the key itself, or else the first that it abbreviates, as `u.env` does `user.env` and
 * `v.l.power` does `volatile.last_state.power`.
 */
export function keyMeantBy(given: string, map: object): string | undefined {
  if (Object.hasOwn(map, given)) return given;
  const parts = given.split('.');
  if (parts.includes('')) return undefined;
  const candidates = Object.keys(map).filter((key) => key.startsWith(parts[0] ?? '') && abbreviates(parts, key.split('.')));
  return candidates.sort()[0];
}

/** A key with its whole namespace is no abbreviation, and the last of several parts never is: `u.env` does not mean `user.env_before`. */
const abbreviates = (short: readonly string[], full: readonly string[]): boolean =>
  short.length === full.length &&
  short[0] !== full[0] &&
  (short.length === 1 || short.at(-1) === full.at(-1)) &&
  short.every((part, index) => full[index]?.startsWith(part));
