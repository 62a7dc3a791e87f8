import { createInterface } from 'node:readline';
import { printError, printErrorLine } from '../output/stdio.js';

/** Asks each question on the terminal, and does not echo the answers. @throws Error after Ctrl-C or Ctrl-D */
export async function askHidden(questions: readonly string[]): Promise<string[]> {
  // Without an output, readline edits the line and shows nothing.
  const terminal = createInterface({ input: process.stdin, terminal: true, historySize: 0 });
  const lines = terminal[Symbol.asyncIterator]();
  const answers: string[] = [];
  try {
    for (const question of questions) {
      printError(question);
      const line = await lines.next();
      printErrorLine();
      if (line.done) throw new Error('Canceled by user');
      answers.push(line.value);
    }
    return answers;
  } finally {
    terminal.close();
  }
}
