/**
 * Escapes non-ASCII characters: a single one makes V8 store the whole source with two bytes per character. esbuild leaves some in regular
 * expressions, where an escape means the same.
 * @param {string} source
 */
export const asAscii = (source) =>
  source.replace(/[^\0-\x7f]/g, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`);
