import { ConnectError } from '@incus/client/api-error.js';
import { saysNoMajority } from '@incus/api/cluster/majority.js';
import { messageOf } from '@incus/base/fault.js';
import { mendedBy } from '@incus/base/remedy.js';
import type { Call, Command, LazyCommand } from '../cli/command.js';
import { CommandFailure } from '../cli/command-failure.js';
import { Cli } from '../cli/cli.js';
import { acceptedWrites } from '../config/client-options.js';
import { firstRun } from '../cli/first-run.js';
import type { FlagSet, FlagValues, ParsedFlags } from '../cli/flags.js';
import { parseFlags } from '../cli/flags.js';
import { ALL_FLAG, GLOBAL_FLAGS } from '../cli/global-flags.js';
import type { HelpOptions } from '../cli/help.js';
import { helpText, usageText } from '../cli/help.js';
import { findCommand, resolve, stripFlags, without } from '../cli/resolve.js';
import { lxdFlagHabit, lxdHabit } from '../cli/lxd-habits.js';
import { suggestions } from '../cli/suggest.js';
import type { ClientConfig } from '../config/client-config.js';
import { print, printError, printErrorLine, printLine } from '../output/stdio.js';
import { quoted } from '../output/go-text.js';
import { VERSION } from '../version.js';
import { Mistake } from '../cli/mistake.js';
import { errorText } from '../output/system-error.js';
import type { Attempt } from './hints/attempt.js';
import { habitualCommands } from './hints/habits.js';
import { hintsFor } from './hints/hints.js';
import { ALL_COMMANDS, forUnknownCommand, forUnknownSubcommand } from './hints/unknown-words.js';

const PROGRAM = 'incus';

/** A command line that has been parsed and has not run yet. */
export interface Invocation {
  /** From the top-level command down. */
  readonly names: readonly string[];
  readonly args: readonly string[];
  readonly flags: ParsedFlags['values'];
  /** Names of the flags that were given. */
  readonly given: ReadonlySet<string>;
  readonly config: ClientConfig;
}

/** The command tree and how a command line becomes a call. */
export class Program {
  constructor(
    private readonly commands: readonly LazyCommand[],
    private readonly chosen: (invocation: Invocation) => void = () => undefined,
  ) {}

  /** Runs one command line; returns the exit code. Mistakes and failures are thrown. */
  async run(argv: readonly string[]): Promise<number> {
    if (argv[0]?.startsWith('__complete') === true) {
      const { answerShell } = await import('../completion/answer.js');
      return answerShell(this.commands, argv, ({ config }) =>
        this.chosen({ names: ['__complete'], args: argv.slice(1), flags: {}, given: new Set(), config }),
      );
    }
    const rootFlags: FlagSet = { ...GLOBAL_FLAGS, ...ALL_FLAG };
    const [word, ...others] = stripFlags(rootFlags, argv);
    if (word === undefined) return this.runRoot(argv, rootFlags);
    if (word === 'help') return this.runHelp(without(rootFlags, argv, word));
    const entry = findCommand(this.commands, word);
    if (entry === undefined) {
      const names = this.commands.map((command) => command.name);
      // What a habit means is better than names that only look alike.
      const near = lxdHabit([word], others) || (habitualCommands(word).length > 0 ? '' : suggestions(word, names));
      throw new Mistake(`unknown command ${quoted(word)} for ${quoted(PROGRAM)}${near}`, ...forUnknownCommand(word, others, names));
    }
    const { path, argv: rest } = resolve(await entry.load(), without(rootFlags, argv, word), GLOBAL_FLAGS);
    const attempt: Attempt = { names: path.map((step) => step.name), command: path.at(-1)!, argv: rest };
    try {
      return await this.runCommand(attempt);
    } catch (error) {
      throw withHints(error, attempt);
    }
  }

  private async runCommand(attempt: Attempt): Promise<number> {
    const { names, command, argv } = attempt;
    const parsed = parseKnown(command, names, argv);
    attempt.args = parsed.args;
    const help: HelpOptions = { path: [PROGRAM, ...names], subCommands: parsed.values['sub-commands'] === true };
    if (parsed.values['help'] === true) {
      print(helpText(command, help));
      return 0;
    }
    refuseUnknownSubcommand(command, names, parsed.args);
    const cli = await Cli.start(globalValues(command, parsed));
    attempt.cli = cli;
    this.chosen({ names, args: parsed.args, flags: parsed.values, given: parsed.changed, config: cli.config });
    if (!cli.flags.explain) await firstRun(cli, names);
    if (command.run === undefined) {
      if (command.runnable) printError(usageText(command, help));
      else print(helpText(command, help));
      return 0;
    }
    const call = newCall(cli, command, parsed, help, () => this.root(true));
    command.check?.(call.flags);
    if (command.arity !== undefined) call.requireCount(...command.arity);
    if (cli.flags.explain) {
      print((await import('./explain.js')).explanation(help.path, command.usage, parsed.args));
      return 0;
    }
    const writesBefore = acceptedWrites();
    try {
      await command.run(call);
    } catch (error) {
      if (error instanceof ConnectError && acceptedWrites() > writesBefore && !error.message.includes('may have succeeded'))
        throw new ConnectError(`${error.message}. The command had begun, and may have succeeded`, { cause: error });
      throw onlyLooks(command.name, parsed.values['request']) ? withStaleAdvice(error, cli) : error;
    } finally {
      const { notice } = cli.config.remembered;
      if (notice !== '') printErrorLine(notice);
    }
    return cli.exitCode;
  }

  /** The tree's root, with every top-level command loaded only when their subcommands are to be shown. */
  private async root(withSubCommands: boolean): Promise<Command> {
    const commands = withSubCommands ? await Promise.all(this.commands.map((entry) => entry.load())) : this.commands;
    const shown = commands.map((entry, index) => ({ ...emptyCommand, ...entry, hidden: this.commands[index]!.hidden ?? false }));
    const helpEntry = { ...emptyCommand, name: 'help', short: 'Help about any command' };
    return {
      ...emptyCommand,
      name: PROGRAM,
      short: 'Command line client for Incus',
      long: ROOT_DESCRIPTION,
      flags: ALL_FLAG,
      commands: [...shown, helpEntry].sort((a, b) => (a.name < b.name ? -1 : 1)),
    };
  }

  private async runRoot(argv: readonly string[], flags: FlagSet): Promise<number> {
    const { values, args } = parseRoot(flags, argv);
    if (args[0] !== undefined) throw new Mistake(`unknown command ${quoted(args[0])} for ${quoted(PROGRAM)}`, ALL_COMMANDS);
    if (values['version'] === true && values['help'] !== true) {
      printLine(VERSION);
      return 0;
    }
    await this.printRootHelp(values);
    return 0;
  }

  private async printRootHelp(values: ParsedFlags['values']): Promise<void> {
    const subCommands = values['sub-commands'] === true;
    print(helpText(await this.root(subCommands), { path: [PROGRAM], all: values['all'] === true, subCommands }));
  }

  private async runHelp(argv: readonly string[]): Promise<number> {
    const { values, args } = parseFlags({ ...GLOBAL_FLAGS, ...ALL_FLAG }, argv);
    const [name, ...rest] = args;
    if (name === undefined || name === 'help') {
      await this.printRootHelp(values);
      return 0;
    }
    const entry = findCommand(this.commands, name);
    if (entry === undefined) {
      printError(`Unknown help topic [${args.map((arg) => `\`${arg}\``).join(' ')}]\n`);
      printError(usageText(await this.root(false), { path: [PROGRAM] }));
      return 1;
    }
    const { path, argv: extra } = resolve(await entry.load(), rest, GLOBAL_FLAGS);
    const names = path.map((step) => step.name);
    refuseUnknownSubcommand(path.at(-1)!, names, extra);
    print(helpText(path.at(-1)!, { path: [PROGRAM, ...names], subCommands: values['sub-commands'] === true }));
    return 0;
  }
}

function withHints(error: unknown, attempt: Attempt): Error {
  const message = errorText(error);
  const { exitCode } = error as { readonly exitCode?: unknown };
  const detail = mendedBy({ x_actions: hintsFor(error, message, attempt) });
  return Object.assign(new Error(message, { cause: error }), { exitCode, detail });
}

function refuseUnknownSubcommand(command: Command, names: readonly string[], args: readonly string[]): void {
  const [word, ...rest] = args;
  if (command.run !== undefined || word === undefined) return;
  const actions = forUnknownSubcommand(names, command, args);
  const isMisspelt = actions.some((action) => action.command !== undefined);
  const habit = lxdHabit([...names, word], rest) || (isMisspelt ? '' : lxdHabit(names, args));
  throw new Mistake(`unknown command ${quoted(word)} for ${quoted([PROGRAM, ...names].join(' '))}${habit}`, ...actions);
}

function parseRoot(flags: FlagSet, argv: readonly string[]): ParsedFlags {
  try {
    return parseFlags(flags, argv);
  } catch (error) {
    throw new Mistake(messageOf(error), { label: 'Put the command before its flags' }, ALL_COMMANDS);
  }
}

function parseKnown(
  { flags, commandLineAt, translate, misuseStatus }: Command,
  names: readonly string[],
  argv: readonly string[],
): ParsedFlags {
  try {
    return parseFlags({ ...GLOBAL_FLAGS, ...flags }, translate?.(argv) ?? argv, commandLineAt);
  } catch (error) {
    const habit = lxdFlagHabit(names, argv);
    const failure = habit === '' ? (error as Error) : new Error(`${messageOf(error)}${habit}`, { cause: error });
    throw misuseStatus === undefined ? failure : Object.assign(failure, { exitCode: misuseStatus(argv) });
  }
}

/** Whether a command only reads, judged by its last word. @param method HTTP method of `incus query`. */
const onlyLooks = (name: string, method: unknown): boolean =>
  name === 'query' ? method === '' || method === 'GET' : /^(list|show|get|info|top)(-|$)/.test(name);

/** Changes need a majority; reads can do without. */
function withStaleAdvice(error: unknown, { config }: Cli): unknown {
  if (config.remembered.areAccepted || !saysNoMajority(messageOf(error))) return error;
  return new CommandFailure(`${messageOf(error)}\nRun again with --stale to see the last data that the member has.`, 1, { cause: error });
}

/** A command may have a flag named like a global one; the global one then has its initial value. */
function globalValues(command: Command, parsed: ParsedFlags): FlagValues<typeof GLOBAL_FLAGS> {
  const values = Object.entries(GLOBAL_FLAGS).map(([name, flag]) => [name, name in command.flags ? flag.initial : parsed.values[name]]);
  return Object.fromEntries(values) as FlagValues<typeof GLOBAL_FLAGS>;
}

/** The values of `incus default` for flags that were not given. */
function userDefaults({ config }: Cli, command: Command, { changed }: ParsedFlags): Record<string, string> {
  const entries = Object.entries(command.flags).flatMap(([name, { setting }]) => {
    const value = setting === undefined || changed.has(name) ? '' : config.defaults.get(setting);
    return value === '' ? [] : [[name, value] as const];
  });
  return Object.fromEntries(entries);
}

function newCall(cli: Cli, command: Command, parsed: ParsedFlags, help: HelpOptions, root: Call['root']): Call {
  const { args } = parsed;
  const showHelp = (): void => print(helpText(command, help));
  return {
    cli,
    args,
    flags: { ...parsed.values, ...userDefaults(cli, command, parsed) } as FlagValues<FlagSet>,
    given: parsed.changed,
    name: command.name,
    root,
    help: showHelp,
    requireCount: (min, max) => {
      if (args.length >= min && (max === -1 || args.length <= max)) return;
      showHelp();
      throw new Error('Invalid number of arguments');
    },
  };
}

const emptyCommand: Command = {
  name: '',
  aliases: [],
  usage: '',
  short: '',
  long: '',
  example: '',
  hidden: false,
  flags: {},
  commands: [],
  arity: undefined,
  runnable: true,
  run: undefined,
  check: undefined,
};

const ROOT_DESCRIPTION = `Command line client for Incus

All features can be driven through the commands below.
Call any of them with --help for details.

Commands of your own can be defined as aliases, see "incus alias".`;
