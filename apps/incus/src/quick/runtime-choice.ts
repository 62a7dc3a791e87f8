import type { Invocation } from '../program/program.js';
import { type TerminalFlags, wantsTerminal } from '../commands/instance/exec-mode.js';
import type { Remote } from '../config/client-config.js';

/** The verbs that run in QuickJS, by command group. */
const VERBS: Readonly<Record<string, string>> = {
  '': '__complete create delete exec info launch list pause query rename restart resume run start stop version',
  cluster: 'list show',
  config: 'get set show unset',
  'config device': 'add get list remove set show',
  image: 'info list show',
  'image alias': 'list',
  network: 'get list show',
  operation: 'list',
  profile: 'add create delete get list remove set show unset',
  'profile device': 'add remove show',
  project: 'get-current list show',
  snapshot: 'create delete list rename restore show',
  storage: 'list show',
  'storage volume': 'create delete list show',
  warning: 'list',
};

/** `test/system/quick-commands.test.ts` runs each of these in both runtimes. */
export const QUICK_COMMANDS: ReadonlySet<string> = new Set(
  Object.entries(VERBS).flatMap(([group, verbs]) => verbs.split(' ').map((verb) => `${group} ${verb}`.trim())),
);

/** Flags that ask a question, read a file of any encoding, open a console, or are rare. */
const NODE_FLAGS = [
  'all-remotes',
  'console',
  'data-file',
  'detach',
  'environment-file',
  'explain',
  'header',
  'interactive',
  'override-boot',
];

export interface Surroundings {
  readonly isTerminal: (fd: number) => boolean;
  /** Whether standard input is known to be empty. Reads nothing. */
  readonly inputEnded: () => boolean;
  readonly exists: (path: string) => boolean;
}

/**
 * Chooses the runtime, before the first request and from arguments, configuration and standard streams alone.
 *
 * @returns What the command needs Node for; undefined if QuickJS runs it.
 */
export function reasonForNode(invocation: Invocation, around: Surroundings): string | undefined {
  const { names, args, flags, given, config } = invocation;
  const command = names.join(' ');
  if (!QUICK_COMMANDS.has(command)) return `"incus ${command}"`;
  if (remotesOf(invocation).some(({ addr }) => !addr.startsWith('unix:'))) return 'a remote on the network';
  if (remotesOf(invocation).some(({ addr }) => addr.includes(','))) return 'a remote with several addresses';
  // Completion lists keys and files with modules that only Node has.
  if (command === '__complete')
    return args.some((word) => word === 'set' || word === 'file' || config.aliases.has(word)) ? 'this completion' : undefined;
  if (config.dir !== '' && !around.exists(config.file)) return 'the first run';
  const flag = NODE_FLAGS.find((name) => given.has(name));
  if (flag !== undefined) return `--${flag}`;
  if (command === 'run' && ['copy-out', 'result', 'volume'].some((name) => given.has(name))) return 'local files';
  if (command === 'exec' || command === 'run')
    return wantsTerminal(flags as unknown as TerminalFlags, around.isTerminal) ? 'a terminal' : undefined;
  const readsInput = ['create', 'launch'].includes(names.at(-1)!) || args.some((word) => /(^|=)-$/.test(word));
  return readsInput && !around.isTerminal(0) && !around.inputEnded() ? 'standard input' : undefined;
}

/** The remotes that the command may connect to. `remote`, `remote:name` and `remote/image` can each name one. */
function remotesOf({ names: [top], args, flags, config }: Invocation): Remote[] {
  const own = top === 'exec' || top === 'run' ? args.slice(0, 1) : args;
  const words = top === 'run' ? [...own, String(flags['name'])] : own;
  const named = words.flatMap((word) => config.remotes.get(word.split(/[:/]/)[0]!) ?? []);
  // The daemon, not the client, downloads the image of a new instance from an image server.
  const used =
    top === 'create' || top === 'launch' || top === 'run'
      ? named.filter(({ protocol, credentialsHelper }) => protocol === 'incus' || credentialsHelper !== '')
      : named;
  const usual = config.remotes.get(config.defaultRemote);
  return usual === undefined ? used : [usual, ...used];
}
