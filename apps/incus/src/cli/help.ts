import type { Command } from './command.js';
import type { AnyFlag, FlagSet } from './flags.js';
import { quoted } from '../output/go-text.js';
import { GLOBAL_FLAGS } from './global-flags.js';
import { HELP_TOPICS } from './help-topics.js';

/** What help shows of a command; top-level ones are not loaded for it. */
export type Listed = Pick<Command, 'name' | 'short'> & { readonly hidden?: boolean; readonly commands?: readonly Listed[] };

const indented = (text: string): string =>
  text
    .split('\n')
    .map((line) => (line === '' ? '' : `  ${line}`))
    .join('\n');

function defaultOf(flag: AnyFlag): string {
  if (flag.kind === 'text' && flag.initial !== '') return ` (default ${quoted(flag.initial as string)})`;
  if (typeof flag.initial === 'number' && flag.initial !== 0) return ` (default ${flag.initial})`;
  return flag.initial === true ? ' (default true)' : '';
}

/** Each flag with its short form and value, and what it does. */
export function flagRows(flags: FlagSet): { readonly left: string; readonly right: string }[] {
  return Object.entries(flags)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, flag]) => {
      const bare = flag.kind === 'text' && flag.bare !== undefined ? `[=${quoted(flag.bare)}]` : '';
      const value = flag.valueName === undefined ? '' : ` ${flag.valueName}`;
      const left = `${flag.short === undefined ? '      ' : `  -${flag.short}, `}--${name}${value}${bare}`;
      return { left, right: flag.help + defaultOf(flag) };
    });
}

export function flagLines(flags: FlagSet): string {
  const rows = flagRows(flags);
  const width = Math.max(0, ...rows.map((row) => row.left.length));
  return rows.map((row) => `${row.left.padEnd(width)}   ${row.right}`.trimEnd()).join('\n');
}

/** A command may give a global flag a meaning of its own. */
export const without = (flags: FlagSet, hidden: FlagSet): FlagSet =>
  Object.fromEntries(Object.entries(flags).filter(([name]) => !Object.hasOwn(hidden, name)));

const available = (commands: readonly Listed[], all: boolean): Listed[] => commands.filter((command) => all || !command.hidden);

const nameWidth = (commands: readonly Listed[]): number => Math.max(11, ...commands.map((command) => command.name.length));

function commandLines(commands: readonly Listed[], nested: boolean, indent = '  ', width = nameWidth(commands)): string {
  return commands
    .map((command) => {
      const line = `${indent}${command.name.padEnd(width)} ${command.short}`;
      const below = nested ? available(command.commands ?? [], false) : [];
      return below.length === 0 ? line : `${line}\n${commandLines(below, nested, `${indent}  `)}`;
    })
    .join('\n');
}

function topicLines(commands: readonly Listed[]): string {
  const sections = Object.entries(HELP_TOPICS).map(([heading, names]) => {
    const listed = names.flatMap((name) => commands.filter((command) => command.name === name));
    return `\n${heading}:\n${commandLines(listed, false, '  ', nameWidth(commands))}`;
  });
  return sections.join('\n');
}

export interface HelpOptions {
  /** Words leading to the command, the program's name included. */
  readonly path: readonly string[];
  /** Include hidden commands. */
  readonly all?: boolean;
  readonly subCommands?: boolean;
}

/** How the command is called. */
export function usageLine(command: Command, path: readonly string[]): string {
  const line = `${path.join(' ')}${command.usage === '' ? '' : ` ${command.usage}`}`;
  return line.includes('[flags]') ? line : `${line} [flags]`;
}

/** The usage part, as printed alone after a mistake. */
export function usageText(command: Command, options: HelpOptions): string {
  const path = options.path.join(' ');
  const commands = available(command.commands, options.all ?? false);
  let out = 'Usage:';
  if ((options.path.length > 1 && command.runnable) || commands.length === 0) out += `\n  ${usageLine(command, options.path)}`;
  if (commands.length > 0) out += `\n  ${path} [command]`;
  if (command.aliases.length > 0) out += `\n\nAliases:\n  ${[command.name, ...command.aliases].join(', ')}`;
  if (command.example !== '') out += `\n\nExamples:\n${indented(command.example)}`;
  const isRoot = options.path.length === 1;
  // Scripts read the complete lists, so those have no headings.
  const hasTopics = isRoot && options.all !== true && options.subCommands !== true;
  const lines = hasTopics ? topicLines(commands) : commandLines(commands, options.subCommands ?? false);
  if (commands.length > 0) out += `\n\nAvailable Commands:\n${lines}`;
  const own = isRoot ? { ...command.flags, ...GLOBAL_FLAGS } : command.flags;
  if (Object.keys(own).length > 0) out += `\n\nFlags:\n${flagLines(own)}`;
  if (!isRoot) out += `\n\nGlobal Flags:\n${flagLines(without(GLOBAL_FLAGS, own))}`;
  if (commands.length > 0) out += `\n\nUse "${path} [command] --help" for more information about a command.`;
  return `${out}\n`;
}

export const helpText = (command: Command, options: HelpOptions): string =>
  `Description:\n${indented(command.long).trimEnd()}\n\n${usageText(command, options)}`;
