import { readSync } from 'node:fs';
import { quoted } from '../output/go-text.js';
import { print, printErrorLine } from '../output/stdio.js';

/** One line from standard input without its end; undefined at the end of input. Reads no further than the line. */
export function readLine(): string | undefined {
  const bytes: number[] = [];
  const one = Buffer.alloc(1);
  for (;;) {
    let count: number;
    try {
      count = readSync(0, one, 0, 1, null);
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code === 'EAGAIN') {
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
        continue;
      }
      if (code !== 'EOF') throw error;
      count = 0;
    }
    if (count === 0) return bytes.length === 0 ? undefined : Buffer.from(bytes).toString();
    if (one[0] === 10) return Buffer.from(bytes).toString().replace(/\r$/, ''); // a Windows console ends lines with both
    bytes.push(one[0]!);
  }
}

function answer(question: string, initial: string): string {
  print(question);
  const line = readLine();
  if (line === undefined) throw new Error('EOF');
  const text = line.trim();
  return text === '' ? initial : text;
}

/** Asks until the answer is acceptable. */
export function askText(question: string, initial = '', check?: (text: string) => void): string {
  for (;;) {
    const text = answer(question, initial);
    try {
      check?.(text);
    } catch (error) {
      printErrorLine(`Invalid input: ${(error as Error).message}\n`);
      continue;
    }
    if (text !== '' || check !== undefined) return text;
    printErrorLine('Invalid input, try again.\n');
  }
}

export function askBool(question: string, initial = ''): boolean {
  for (;;) {
    const text = answer(question, initial).toLowerCase();
    if (text === 'yes' || text === 'y') return true;
    if (text === 'no' || text === 'n') return false;
    printErrorLine('Invalid input, try again.\n');
  }
}

export function askChoice(question: string, choices: readonly string[], initial = ''): string {
  for (;;) {
    const text = answer(question, initial);
    if (choices.includes(text)) return text;
    printErrorLine('Invalid input, try again.\n');
  }
}

/** @param min -1 is no bound, and so is it for `max`. */
export function askInt(question: string, min: number, max: number, initial = ''): number {
  for (;;) {
    const text = answer(question, initial);
    const value = Number(text);
    if (!/^[-+]?\d+$/.test(text)) printErrorLine(`Invalid input: strconv.ParseInt: parsing ${quoted(text)}: invalid syntax\n`);
    else if ((min === -1 || value >= min) && (max === -1 || value <= max)) return value;
    else printErrorLine('Invalid input: out of range\n');
  }
}
