import { invalid } from '@incus/base/fault.js';

/** Splits `raw.qemu` as a shell splits a command: quotes and backslashes, but no variables or patterns. @throws Fault `invalid` */
export function rawArguments(text: string | undefined): readonly string[] {
  const words: string[] = [];
  let word: string | undefined;
  let quote = '';
  const characters = text ?? '';
  for (let at = 0; at < characters.length; at++) {
    const character = characters[at] ?? '';
    if (quote === "'") {
      if (character === quote) quote = '';
      else word = `${word ?? ''}${character}`;
    } else if (character === '\\') {
      const next = characters[++at];
      if (next === undefined) throw invalid('Invalid raw.qemu: it ends with a backslash');
      // Within double quotes a backslash is one, but before these.
      word = `${word ?? ''}${quote === '"' && !'$`"\\\n'.includes(next) ? '\\' : ''}${next === '\n' ? '' : next}`;
    } else if (character === quote) {
      quote = '';
    } else if (quote === '' && (character === '"' || character === "'")) {
      quote = character;
      word ??= '';
    } else if (quote === '' && /\s/.test(character)) {
      if (word !== undefined) words.push(word);
      word = undefined;
    } else {
      word = `${word ?? ''}${character}`;
    }
  }
  if (quote !== '') throw invalid(`Invalid raw.qemu: a quote (${quote}) is not closed`);
  return word === undefined ? words : [...words, word];
}

/** The instance boots a kernel or firmware of its own. */
export const bringsFirmware = (words: readonly string[]): boolean => words.includes('-kernel') || words.includes('-bios');
