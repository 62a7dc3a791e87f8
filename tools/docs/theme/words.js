/** Reduces a text or a query to the words that the search compares. */

const FILLERS = new Set(
  'a an and are as at be by can do does for from how i if in inside into is it its me my of on or our so that the their this to we what when where which with within you your'.split(
    ' ',
  ),
);

/** Endings that do not change what a word is about. The first that fits is replaced. @type {readonly (readonly [RegExp, string])[]} */
const ENDINGS = [
  [/(?<=..)i(es|ed)$/, 'y'],
  [/(?<=...)ations?$/, 'at'],
  [/(?<=[aeiouy].*)([bgmnpt])\1(ing|ed)$/, '$1'],
  [/(?<=[aeiouy].*[^e])(ings?|ed)$/, ''],
  [/(?<=...)es?$/, ''],
  [/(?<=.[^s])(?<!^(alia|bu|http|statu))s$/, ''],
];

/** @type {Map<string, string>} */
const stems = new Map();

/** @param {string} word */
function stemOf(word) {
  let stem = stems.get(word);
  if (stem === undefined) {
    const ending = ENDINGS.find(([pattern]) => pattern.test(word));
    stem = ending === undefined ? word : word.replace(...ending);
    stems.set(word, stem);
  }
  return stem;
}

/**
 * "Let's Encrypt" and "lets encrypt" give the same stems, and so do "Schedules" and "scheduled".
 * @param {string} text
 */
export function stemsOf(text) {
  const plain = text.toLowerCase().replace(/['’]/g, '');
  return (plain.match(/[\p{L}\p{N}]+/gu) ?? []).filter((word) => !FILLERS.has(word)).map(stemOf);
}
