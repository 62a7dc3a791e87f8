/**
 * A pattern for the paths that begin with none of `prefixes`. AppArmor has no negation, and no rule can make an exception from a denial.
 * A path that is itself the beginning of a prefix, such as a parent directory, does not match either.
 */
export function allExcept(prefixes: readonly string[]): string {
  const firsts = [...new Set(prefixes.map((prefix) => prefix.charAt(0)))];
  const deeper = firsts.flatMap((first) => {
    const rests = prefixes.filter((prefix) => prefix.startsWith(first)).map((prefix) => prefix.slice(1));
    return rests.includes('') ? [] : [`${first}${allExcept(rests)}`];
  });
  return anyOf([`[^${firsts.join('')}]**`, ...deeper]);
}

/** The parser refuses braces around a single pattern. */
export const anyOf = (patterns: readonly string[]): string => (patterns.length === 1 ? patterns.join('') : `{${patterns.join(',')}}`);
