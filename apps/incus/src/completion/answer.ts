import { messageOf } from '@incus/base/fault.js';
import type { Cli } from '../cli/cli.js';
import type { LazyCommand } from '../cli/command.js';
import { print, printErrorLine } from '../output/stdio.js';
import { complete } from './complete.js';
import type { Suggestion } from './suggestion.js';

/** What a shell is told beside the suggestions: the bits of the stock client, whose scripts then work with this one too. */
const FAILED = 1;
const NO_SPACE = 2;
const NO_FILES = 4;

/** Tenants choose names, and bash puts a suggestion into the command line without quotes. */
const PLAIN_WORD = /^[\p{L}\p{M}\p{N}_@%+=:,./-]+$/u;

/** The lines for a shell. Bash inserts what all of them begin with, so two words that differ only in case get no explanation. */
export function suggestionLines(suggestions: readonly Suggestion[], withAbout: boolean): string[] {
  const plain = new Map(suggestions.filter(({ text }) => PLAIN_WORD.test(text)).map(({ text, about = '' }) => [text, about]));
  const byFoldedCase = Map.groupBy(plain.keys(), (text) => text.toLowerCase());
  return Array.from(plain, ([text, about]) => {
    const [line = ''] = about.split(/\p{Cc}/u);
    return withAbout && line !== '' && byFoldedCase.get(text.toLowerCase())?.length === 1 ? `${text}\t${line}` : text;
  });
}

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
    const lines = suggestionLines(suggestions, question === '__complete');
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
