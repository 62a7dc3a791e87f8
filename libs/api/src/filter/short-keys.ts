/**
 * The key of a map that a filter means: the key itself, or else the first whose namespace it abbreviates, as `u.env` does `user.env`.
 * The other parts must be equal: `user.env` does not mean `user.env_before`.
 */
export function keyMeantBy(given: string, map: object): string | undefined {
  if (Object.hasOwn(map, given)) return given;
  const [namespace, rest] = split(given);
  if (namespace === '') return undefined;
  const candidates = Object.keys(map).filter((key) => key.startsWith(namespace) && split(key)[1] === rest);
  return candidates.sort()[0];
}

function split(key: string): readonly [namespace: string, rest: string] {
  const at = key.indexOf('.');
  return at < 0 ? [key, ''] : [key.slice(0, at), key.slice(at)];
}
