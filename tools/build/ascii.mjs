/**
 * One character beyond ASCII, and V8 keeps every character of a source as two bytes. esbuild leaves some in regular expressions,
 * where an escape means the same.
 */
export const asAscii = (source) =>
  source.replace(/[^\0-\x7f]/g, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`);
