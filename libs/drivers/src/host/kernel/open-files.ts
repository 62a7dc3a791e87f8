import { readFileSync } from '../lanes/blocking.js';

let known: number | undefined;

/** How many files a program that the daemon starts can open, without a right to raise its limit. */
export function openFilesMax(): number {
  known ??= Number(/^Max open files +\S+ +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1] ?? Infinity);
  return known;
}
