import type { IncomingHttpHeaders } from 'node:http';

/** The texts of `X-Incus-Warning`. The header may be repeated or joined by commas, and each value is percent-encoded. */
export const warningsOf = (headers: IncomingHttpHeaders): string[] =>
  [headers['x-incus-warning'] ?? []]
    .flat()
    .flatMap((line) => line.split(','))
    .map((value) => decoded(value.trim()))
    .filter((text) => text !== '');

function decoded(value: string): string {
  try {
    return decodeURIComponent(value);
  } catch {
    return value; // a badly encoded warning is still shown
  }
}
