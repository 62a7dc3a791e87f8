/** Finds the functions, classes and constants that the product exports and never uses. It goes by names, so a namesake hides one. */

const PRODUCT = /^(apps|libs)\/[^/]+\/src\//;
const TEST = /^test\/|\.test\.tsx?$/;
/** Test doubles lie beside what they stand in for. */
const DOUBLE = /\/(fake|faulty|memory)-[\w-]+\.ts$/;

/**
 * @param {ReadonlyMap<string, string>} texts Of all source files, by path.
 * @returns {string[]} A line for each.
 */
export function unusedExports(texts) {
  const sources = [...texts].filter(([file]) => !TEST.test(file));
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const [, text] of sources) for (const word of text.match(/\w+/g) ?? []) counts.set(word, (counts.get(word) ?? 0) + 1);
  return sources
    .filter(([file]) => PRODUCT.test(file) && !DOUBLE.test(file))
    .flatMap(([file, text]) =>
      [...text.matchAll(/^export (?:async )?(?:function\*?|const|class) (\w+)/gm)]
        .filter(([, name = '']) => counts.get(name) === 1)
        .map(([, name]) => `${file}: the product never uses ${name}. Delete it, and test the code that runs`),
    );
}
