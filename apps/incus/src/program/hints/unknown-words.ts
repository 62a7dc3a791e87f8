/** Ways forward from a command, subcommand or flag that does not exist. */
import { nearestNames } from '@incus/base/nearest-names.js';
import type { RemedyAction } from '@incus/base/remedy.js';
import { shellCommand } from '@incus/base/shell-command.js';
import type { Command } from '../../cli/command.js';
import type { FlagError } from '../../cli/flags.js';
import { GLOBAL_FLAGS } from '../../cli/global-flags.js';
import type { Attempt } from './attempt.js';
import { creationHabits, habitualCommands, similarFlags, similarVerbs } from './habits.js';

const tryThis = (command: string): RemedyAction => ({ label: 'Try', command });

export const ALL_COMMANDS: RemedyAction = { label: 'See all commands', command: 'incus --help --all' };

/** @param rest The words after it. @param commands The names of all top-level commands. */
export function forUnknownCommand(word: string, rest: readonly string[], commands: readonly string[]): RemedyAction[] {
  const [next = '', ...others] = rest;
  const isNoun = /^(container|instance|vm)s?$/.test(word);
  const habits = habitualCommands(word);
  if (!commands.includes(next) || (!isNoun && habits.length > 0)) return [...habits.map(tryThis), ALL_COMMANDS];
  return [tryThis(shellCommand('incus', next, ...(isNoun ? [] : [word]), ...others)), ALL_COMMANDS];
}

export function forUnknownSubcommand(names: readonly string[], group: Command, [word = '', next]: readonly string[]): RemedyAction[] {
  const shown = group.commands.filter(({ hidden }) => !hidden);
  const verbs = shown.map(({ name }) => name);
  const similar = similarVerbs(word).filter((verb) => verbs.includes(verb));
  const near = similar.length > 0 ? similar : nearestNames(word, verbs);
  // The name of an object may stand before the verb.
  const meant = shown.filter(({ name }) => (near.length > 0 ? near.includes(name) : name === next));
  return [
    ...meant.map(({ name, usage }) => tryThis(['incus', ...names, name, usage].join(' ').trim())),
    { label: `Its commands are ${verbs.join(', ')}` },
  ];
}

export function forUnknownFlag({ message, args }: FlagError, { names, command, argv }: Attempt): RemedyAction[] {
  const [, long, letter, letters = ''] = /^unknown (?:flag: --(.*)|shorthand flag: '(.)' in -(.*))/.exec(message) ?? [];
  if (long === undefined && letter === undefined) return [];
  const flag = long === undefined ? `-${letter}` : `--${long}`;
  const path = names.join(' ');
  if (command.run === undefined && args.length > 0) return forUnknownSubcommand(names, command, args);
  if ((path === 'exec' || path === 'run') && args.length > 1) {
    const words = argv.slice(argv.indexOf(args[1]!, argv.indexOf(args[0]!) + 1));
    return [{ label: 'Put -- before the command', command: shellCommand('incus', path, ...argv.slice(0, -words.length), '--', ...words) }];
  }
  if (path === 'apply' && flag === '--set') return [{ label: 'Use --stack instead of --set' }];
  if (path === 'apply' && flag === '--merge') return [{ label: 'Leave out --merge: it is the default' }];
  if (path === 'exec' && flag === '-i') return [{ label: 'Leave out -i and -t', command: 'incus exec INSTANCE -- COMMAND' }];
  if (path === 'run' && ['--rm', '-i', '--interactive'].includes(flag))
    return [{ label: 'Leave out --rm and -i: a run always gets your input, and deletes its instance' }];
  if (path === 'list' && ['-a', '--all'].includes(flag))
    return [{ label: `Leave out ${flag}: the list includes stopped instances. For other projects, use --all-projects` }];
  const habits = ['launch', 'create', 'run'].includes(path) ? creationHabits(flag) : [];
  if (habits.length > 0) return habits.map((habit) => ({ label: `Instead of ${flag}, use: ${habit}` }));
  const known = Object.keys({ ...command.flags, ...GLOBAL_FLAGS });
  // A long flag may have lost a dash.
  const undashed = known.filter((name) => argv.includes(`-${name}`));
  const similar = [...undashed, ...similarFlags(flag).filter((name) => known.includes(name))];
  const meant = similar.length > 0 ? similar : nearestNames(long ?? letters, known);
  if (meant.length > 0) return [{ label: `Did you mean ${meant.map((name) => `--${name}`).join(' or ')}?` }];
  if (long !== undefined && /key>?=/.test(command.usage)) return [{ label: 'Write settings as KEY=VALUE, without dashes' }];
  const own = Object.keys(command.flags).map((name) => `--${name}`);
  return [{ label: own.length === 0 ? `Leave out ${flag}` : `Its flags are ${own.join(', ')}` }];
}
