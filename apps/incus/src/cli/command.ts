import type { Cli } from './cli.js';
import type { FlagSet, FlagValues } from './flags.js';

/** What a command gets to work with. */
export interface Call<F extends FlagSet = FlagSet> {
  readonly cli: Cli;
  /** What is left when flags are taken out. */
  readonly args: string[];
  readonly flags: FlagValues<F>;
  /** Names of the flags that were given. */
  readonly given: ReadonlySet<string>;
  /** The command's own name, also when it was called by an alias. */
  readonly name: string;
  /** Prints the help to standard output. */
  readonly help: () => void;
  /** For counts of arguments that depend on flags; otherwise set `arity`. @throws Error for too few or too many */
  readonly requireCount: (min: number, max: number) => void;
  /** The program itself with all commands below it, loaded. */
  readonly root: () => Promise<Command>;
}

export interface CommandSpec<F extends FlagSet> {
  readonly name: string;
  readonly aliases?: readonly string[];
  /** Arguments as shown in the usage. */
  readonly usage?: string;
  readonly short: string;
  /** Full description; the short one when absent. */
  readonly long?: string;
  readonly example?: string;
  /** Shown only with `--all`. */
  readonly hidden?: boolean;
  readonly flags: F;
  /** Least and most arguments; -1 is any number. Absent: not checked. */
  readonly arity?: readonly [min: number, max: number];
  /** The index of the argument that begins a command line. The flags after it are that command's. */
  readonly commandLineAt?: number;
  /** Translates the habits of other programs, before the flags are parsed. */
  readonly translate?: (argv: readonly string[]) => readonly string[];
  /** The exit status if its flags cannot be parsed. Default: 1. */
  readonly misuseStatus?: (argv: readonly string[]) => number;
  /** Checks flags before arguments are counted. */
  readonly check?: (flags: FlagValues<F>) => void;
  readonly run: (call: Call<F>) => Promise<void> | void;
}

/** A node of the command tree. Groups have `commands`, the others `run`. */
export interface Command {
  readonly name: string;
  readonly aliases: readonly string[];
  readonly usage: string;
  readonly short: string;
  readonly long: string;
  readonly example: string;
  readonly hidden: boolean;
  readonly flags: FlagSet;
  readonly commands: readonly Command[];
  readonly arity: readonly [min: number, max: number] | undefined;
  readonly commandLineAt?: number | undefined;
  readonly translate?: ((argv: readonly string[]) => readonly string[]) | undefined;
  readonly misuseStatus?: ((argv: readonly string[]) => number) | undefined;
  /** False: a group that shows its help, not its usage, when it is called alone. */
  readonly runnable: boolean;
  /** Undefined in groups. */
  readonly run: ((call: Call) => Promise<void>) | undefined;
  readonly check: ((flags: FlagValues<FlagSet>) => void) | undefined;
}

const noFlags: FlagSet = {};

/** A command without flags may leave them out. */
export function command<F extends FlagSet>(spec: CommandSpec<F> | (Omit<CommandSpec<F>, 'flags'> & { flags?: undefined })): Command {
  const { run, check } = spec as CommandSpec<FlagSet>;
  return {
    name: spec.name,
    aliases: spec.aliases ?? [],
    usage: spec.usage ?? '',
    short: spec.short,
    long: spec.long ?? spec.short,
    example: spec.example ?? '',
    hidden: spec.hidden ?? false,
    flags: spec.flags ?? noFlags,
    commands: [],
    arity: spec.arity,
    commandLineAt: spec.commandLineAt,
    translate: spec.translate,
    misuseStatus: spec.misuseStatus,
    runnable: true,
    run: async (call) => run(call),
    check,
  };
}

export interface GroupSpec {
  readonly name: string;
  readonly aliases?: readonly string[];
  readonly short: string;
  readonly long?: string;
  readonly hidden?: boolean;
  /** False: called alone, it prints its help to standard output instead of its usage to standard error. */
  readonly runnable?: boolean;
  readonly commands: readonly Command[];
}

/** Called without a subcommand, a group prints its usage. */
export const group = (spec: GroupSpec): Command => ({
  name: spec.name,
  aliases: spec.aliases ?? [],
  usage: '',
  short: spec.short,
  long: spec.long ?? spec.short,
  example: '',
  hidden: spec.hidden ?? false,
  flags: noFlags,
  commands: [...spec.commands].sort((a, b) => (a.name < b.name ? -1 : 1)),
  arity: undefined,
  runnable: spec.runnable ?? true,
  run: undefined,
  check: undefined,
});

/** A top-level command whose module is loaded when it is used, so that the others cost no start-up time. */
export interface LazyCommand {
  readonly name: string;
  readonly aliases?: readonly string[];
  readonly short: string;
  readonly hidden?: boolean;
  readonly load: () => Promise<Command>;
}
