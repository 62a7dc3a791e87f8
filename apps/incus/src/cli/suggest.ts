import { editDistance } from '@incus/base/edit-distance.js';

/** The addition to "unknown command": names that are close to it or start with it. */
export function suggestions(word: string, names: readonly string[]): string {
  const close = names.filter((name) => editDistance(word, name) <= 2 || name.toLowerCase().startsWith(word.toLowerCase()));
  return close.length === 0 ? '' : `\n\nDid you mean this?\n${close.map((name) => `\t${name}\n`).join('')}`;
}
