import type { Command, LazyCommand } from '../cli/command.js';
import type { FlagSet, FlagValues } from '../cli/flags.js';
import { findShort, parseFlags } from '../cli/flags.js';
import { ALL_FLAG, GLOBAL_FLAGS } from '../cli/global-flags.js';
import { findCommand, resolve, stripFlags, wantsValue, without } from '../cli/resolve.js';
import { BUILT_IN_ALIASES } from '../cli/aliases.js';
import { Cli } from '../cli/cli.js';
import { argumentSuggestions, flagValueSuggestions } from './arguments.js';
import type { Completion } from './suggestion.js';
import { matching, NOTHING, only } from './suggestion.js';

const ROOT_FLAGS: FlagSet = { ...GLOBAL_FLAGS, ...ALL_FLAG };

/**
 * What the last of the words after the program's name could become; the empty text is a word not begun. Names come from the
 * server, which is asked with the flags that were given so far.
 */
export async function complete(
  commands: readonly LazyCommand[],
  words: readonly string[],
  started?: (cli: Cli) => void,
): Promise<Completion> {
  const typed = words.at(-1) ?? '';
  const before = words.slice(0, -1);
  const [name, topic] = stripFlags(ROOT_FLAGS, before);
  const cli = await Cli.start(globalValues(before));
  started?.(cli);
  if (name === undefined) return completeFlags(cli, ROOT_FLAGS, before, typed) ?? listed([...visible(commands), ...aliasesOf(cli)], typed);
  if (name === 'help' && topic === undefined) return listed(visible(commands), typed);
  const word = name === 'help' ? topic! : name;
  const entry = findCommand(commands, word);
  if (entry === undefined) return completeAlias(cli, commands, name, words);
  const rest = without(ROOT_FLAGS, name === 'help' ? without(ROOT_FLAGS, before, name) : before, word);
  const { path, argv } = resolve(await entry.load(), rest, GLOBAL_FLAGS);
  const command = path.at(-1)!;
  const flags = { ...GLOBAL_FLAGS, ...command.flags };
  const ofFlags = argv.includes('--') ? undefined : completeFlags(cli, flags, argv, typed);
  if (ofFlags !== undefined) return ofFlags;
  if (command.commands.length > 0) return listed(visible(command.commands), typed);
  if (name === 'help') return NOTHING;
  return matching(await argumentSuggestions(cli, path, stripFlags(flags, argv), typed), typed);
}

const visible = (commands: readonly (Command | LazyCommand)[]): readonly (Command | LazyCommand)[] =>
  commands.filter((command) => command.hidden !== true);

const aliasesOf = (cli: Cli): { name: string; short: string }[] =>
  [...new Set([...cli.config.aliases.keys(), ...BUILT_IN_ALIASES.keys()])].map((name) => ({ name, short: '' }));

const listed = (commands: readonly { readonly name: string; readonly short: string }[], typed: string): Completion =>
  matching(only(commands.map(({ name, short }) => ({ text: name, about: short }))), typed);

/** The rest of an alias is completed as what it stands for, up to where that takes arguments of its own. */
function completeAlias(
  cli: Cli,
  commands: readonly LazyCommand[],
  name: string,
  words: readonly string[],
): Promise<Completion> | Completion {
  const meaning = (cli.config.aliases.get(name) ?? BUILT_IN_ALIASES.get(name))?.split(' ') ?? [];
  const own = meaning.findIndex((word) => word.startsWith('@') || word.startsWith('-'));
  const command = own < 0 ? meaning : meaning.slice(0, own);
  if (command.length === 0 || command[0]!.startsWith('/') || findCommand(commands, command[0]!) === undefined) return NOTHING;
  const at = words.indexOf(name);
  return complete(commands, [...words.slice(0, at), ...command, ...words.slice(at + 1)]);
}

/** Undefined where an argument is to be completed. */
function completeFlags(cli: Cli, flags: FlagSet, before: readonly string[], typed: string): Promise<Completion> | Completion | undefined {
  const last = before.at(-1) ?? '';
  if (last.startsWith('-') && wantsValue(flags, last)) {
    const name = last.startsWith('--') ? last.slice(2) : findShort(flags, last.slice(1));
    return flagValues(cli, flags, name, typed);
  }
  if (!typed.startsWith('-')) return undefined;
  const [name, value] = splitOnce(typed.slice(2), '=');
  if (value !== undefined) {
    return Promise.resolve(flagValues(cli, flags, name, value)).then(({ suggestions, takesFiles }) => ({
      suggestions: suggestions.map(({ text, about }) => ({ text: `--${name}=${text}`, about })),
      takesFiles,
    }));
  }
  const { changed } = leniently(flags, before);
  const names = Object.entries(flags).flatMap(([long, flag]) => {
    if (changed.has(long) && flag.kind !== 'list') return [];
    const texts = flag.short === undefined ? [`--${long}`] : [`--${long}`, `-${flag.short}`];
    return texts.map((text) => ({ text, about: flag.help }));
  });
  return matching(only(names), typed);
}

async function flagValues(cli: Cli, flags: FlagSet, name: string | undefined, typed: string): Promise<Completion> {
  const flag = name === undefined ? undefined : flags[name];
  return flag === undefined ? NOTHING : matching(await flagValueSuggestions(cli, name!, flag), typed);
}

function splitOnce(text: string, separator: string): [string, string | undefined] {
  const at = text.indexOf(separator);
  return at < 0 ? [text, undefined] : [text.slice(0, at), text.slice(at + 1)];
}

/** What can be understood of a line that is not finished. */
function leniently(flags: FlagSet, argv: readonly string[]): ReturnType<typeof parseFlags> {
  for (let end = argv.length; end > 0; end--) {
    try {
      return parseFlags(flags, argv.slice(0, end));
    } catch {
      // A flag without its value, or one of the command that is not known here: what stands before it counts.
    }
  }
  return parseFlags(flags, []);
}

function globalValues(argv: readonly string[]): FlagValues<typeof GLOBAL_FLAGS> {
  const project = /^--project(?:=(.*))?$/;
  const at = argv.findIndex((word) => project.test(word));
  const value = at < 0 ? '' : (project.exec(argv[at]!)![1] ?? argv[at + 1] ?? '');
  return { ...(parseFlags(GLOBAL_FLAGS, []).values as FlagValues<typeof GLOBAL_FLAGS>), project: value };
}
