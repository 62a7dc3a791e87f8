import { messageOf } from '@incus/base/fault.js';
import type { Cli } from '../cli/cli.js';
import type { LazyCommand } from '../cli/command.js';
import { print, printErrorLine } from '../output/stdio.js';
import { complete } from './complete.js';

/** What a shell is told beside the suggestions: the bits of the stock client, whose scripts then work with this one too. */
const FAILED = 1;
const NO_SPACE = 2;
const NO_FILES = 4;

/**
 * Answers `__complete WORDS`: a line for each suggestion, its explanation after a tab, and last a colon and the bits.
 *
 * @param argv `__completeNoDesc` leaves the explanations out
 * @param started Called before the first request.
 */
export async function answerShell(
  commands: readonly LazyCommand[],
  [question, ...words]: readonly string[],
  started: (cli: Cli) => void,
): Promise<number> {
  try {
    const { suggestions, takesFiles } = await complete(commands, words, started);
    const withAbout = question === '__complete';
    const lines = suggestions.map(({ text, about }) => {
      const [line = ''] = (about ?? '').split('\n');
      return withAbout && line !== '' ? `${text}\t${line}` : text;
    });
    const goesOn = suggestions.some(({ text }) => /[:/=]$/.test(text));
    const bits = (goesOn ? NO_SPACE : 0) | (takesFiles ? 0 : NO_FILES);
    print([...lines, `:${bits}`, ''].join('\n'));
  } catch (error) {
    // A prompt is no place for a message; the scripts drop it, who asks by hand sees it.
    printErrorLine(messageOf(error));
    print(`:${FAILED}\n`);
  }
  return 0;
}
