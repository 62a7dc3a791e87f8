import type { Check } from './value-checks.js';

const ALL_BITS = 0o7777;

/**
 * Permission bits as people write them: octal, whatever the number of digits and with or without a leading `0` or `0o`.
 * The type of a file in front of them, as in `100644`, is left out; `0x` and `0b` are read as well.
 * @returns undefined for anything else
 */
export function parseFileMode(text: string): number | undefined {
  const octal = /^(?:0[oO])?([0-7]{1,10})$/.exec(text)?.[1];
  if (octal !== undefined) return Number.parseInt(octal, 8) & ALL_BITS;
  return /^0(?:[xX][0-9a-fA-F]{1,8}|[bB][01]{1,32})$/.test(text) ? Number(text) & ALL_BITS : undefined;
}

export const octalMode: Check = (value) => (/^[0-7]{1,10}$/.test(value) ? undefined : 'Invalid value for an octal file mode');
