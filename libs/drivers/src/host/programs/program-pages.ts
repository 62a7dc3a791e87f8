import { readFileSync } from 'node:fs';
import { libc } from '../libc.js';

/** Smaller pieces are not worth a call. */
const WORTH_BYTES = 2 ** 18;

export interface Mapping {
  readonly address: bigint;
  readonly bytes: number;
}

/**
 * Takes Node's own pages out of memory: a start uses most of them, the daemon at rest few. They stay in the system's cache as long as
 * there is room, and come back from it one by one.
 */
export function forgetProgramPages(): void {
  for (const { address, bytes } of programMappings(ownMappings())) libc().forget(address, bytes);
}

/** Some kernels are built without this file. Then everything stays in memory. */
function ownMappings(): string {
  try {
    return readFileSync('/proc/self/smaps', 'latin1');
  } catch {
    return '';
  }
}

/**
 * What is mapped from files, cannot be written and never was: anything else would be lost. What the loader wrote before it closed a
 * mapping is no longer dirty once it was swapped out, but still differs from the file.
 */
export function programMappings(smaps: string): Mapping[] {
  return smaps.split(/^(?=[0-9a-f]+-[0-9a-f]+ )/m).flatMap((text) => {
    const [, start, end] = /^([0-9a-f]+)-([0-9a-f]+) r-[-x]p [0-9a-f]+ \S+ [1-9]\d* +\//.exec(text) ?? [];
    const kib = (name: string): number => Number(new RegExp(`^${name}: +(\\d+) kB`, 'm').exec(text)?.[1] ?? Number.NaN);
    const isAsInFile = ['Private_Dirty', 'Anonymous', 'Swap'].every((name) => kib(name) === 0);
    if (start === undefined || end === undefined || !(kib('Rss') * 1024 >= WORTH_BYTES) || !isAsInFile) return [];
    const address = BigInt(`0x${start}`);
    return [{ address, bytes: Number(BigInt(`0x${end}`) - address) }];
  });
}
