import type { Command } from './command.js';
import type { FlagSet } from './flags.js';
import { findShort } from './flags.js';

/** A flag we do not know is taken to want a value, as stock does. */
export function wantsValue(flags: FlagSet, word: string): boolean {
  if (word.includes('=')) return false;
  if (word.startsWith('--')) return flags[word.slice(2)]?.bare === undefined;
  if (!word.startsWith('-') || word.length !== 2) return false;
  const name = findShort(flags, word.slice(1));
  return name === undefined || flags[name]!.bare === undefined;
}

/** The arguments without flags and their values, up to `--`. */
export function stripFlags(flags: FlagSet, argv: readonly string[]): string[] {
  const words: string[] = [];
  for (let at = 0; at < argv.length; at++) {
    const word = argv[at]!;
    if (word === '--') break;
    if (wantsValue(flags, word)) at++;
    else if (word !== '' && !word.startsWith('-')) words.push(word);
  }
  return words;
}

/** Takes the first word out that is `name` itself, not the value of a flag. */
export function without(flags: FlagSet, argv: readonly string[], name: string): string[] {
  for (let at = 0; at < argv.length; at++) {
    const word = argv[at]!;
    if (word === '--') break;
    if (wantsValue(flags, word)) at++;
    else if (word === name) return [...argv.slice(0, at), ...argv.slice(at + 1)];
  }
  return [...argv];
}

export const findCommand = <C extends { name: string; aliases?: readonly string[] }>(commands: readonly C[], name: string): C | undefined =>
  commands.find((command) => command.name === name) ?? commands.find((command) => command.aliases?.includes(name));

/** As in Incus 7.0, `remove` and `delete` stand for each other. */
const findSubcommand = (commands: readonly Command[], name: string): Command | undefined =>
  findCommand(commands, name) ?? (name === 'remove' || name === 'delete' ? findCommand(commands, 'rm') : undefined);

export interface Resolved {
  /** From the top-level command down to the one that was named. */
  readonly path: readonly Command[];
  readonly argv: readonly string[];
}

/** Walks down a command's groups as far as the words name subcommands. */
export function resolve(top: Command, argv: readonly string[], inherited: FlagSet): Resolved {
  const path = [top];
  let rest = [...argv];
  for (let current = top; ;) {
    const flags = { ...inherited, ...current.flags };
    const [word] = stripFlags(flags, rest);
    const next = word === undefined ? undefined : findSubcommand(current.commands, word);
    if (next === undefined) return { path, argv: rest };
    rest = without(flags, rest, word!);
    path.push(next);
    current = next;
  }
}
