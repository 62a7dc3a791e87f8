import { StatusCode } from '@incus/api/values/envelope.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { InstanceStatePut } from '@incus/api/instances/instance-state.js';
import { messageOf } from '@incus/base/fault.js';
import { path } from '@incus/client/incus-client.js';
import type { Cli } from '../../cli/cli.js';
import type { Call, Command } from '../../cli/command.js';
import { command } from '../../cli/command.js';
import type { FlagValues } from '../../cli/flags.js';
import { boolFlag, intFlag, textFlag } from '../../cli/flags.js';
import { eventsFor, runOperation, waitFor } from '../../cli/wait.js';
import { Progress } from '../../output/progress.js';
import { printErrorLine } from '../../output/stdio.js';
import { attachConsole } from './console.js';
import { consoleOfNew } from './create.js';
import { requireProject } from '../../cli/known-project.js';
import { withLocalTimes } from '../../output/dates.js';

const USAGE = '[<remote>:]<instance> [[<remote>:]<instance>...]';
const all = boolFlag('Run against all instances', 'a');
const console_ = textFlag('Immediately attach to the console', { bare: 'console' });
const force = boolFlag('Force the instance to stop', 'f');
const timeout = intFlag('Time to wait for the instance to shutdown cleanly', { initial: -1 });

/** Every flag that one of the verbs has. Those a verb does not have keep their initial value. */
const ANY = {
  all,
  console: console_,
  force,
  timeout: intFlag(timeout.help, { initial: 0 }),
  stateful: boolFlag('Store the instance state'),
  stateless: boolFlag('Ignore the instance state'),
  'override-boot': textFlag('Boot a VM once from this UEFI boot option, such as Boot0003, or choose from a list', { bare: 'ask' }),
};
type Flags = FlagValues<typeof ANY>;
const NONE: Flags = { all: false, console: '', force: false, timeout: 0, stateful: false, stateless: false, 'override-boot': '' };

type Verb = 'start' | 'stop' | 'restart' | 'pause' | 'resume';
const ACTIONS: Readonly<Record<Verb, string>> = { start: 'start', stop: 'stop', restart: 'restart', pause: 'freeze', resume: 'unfreeze' };

export const start = command({
  name: 'start',
  usage: USAGE,
  short: 'Start instances',
  flags: { all, console: console_, stateless: ANY.stateless, 'override-boot': ANY['override-boot'] },
  run: (call) => changeState('start', call, call.flags),
});

export const stop = command({
  name: 'stop',
  usage: USAGE,
  short: 'Stop instances',
  long: `Stop instances

With --stateful, the memory is saved, and the next start resumes from it. The
container or VM needs migration.stateful=true.`,
  flags: { all, console: console_, force, timeout, stateful: ANY.stateful },
  run: (call) => changeState('stop', call, call.flags),
});

export const restart = command({
  name: 'restart',
  usage: USAGE,
  short: 'Restart instances',
  flags: { all, console: console_, force, timeout },
  run: (call) => changeState('restart', call, call.flags),
});

const plain = (name: 'pause' | 'resume', alias: string, short: string): Command =>
  command({ name, aliases: [alias], usage: USAGE, short, flags: { all }, run: (call) => changeState(name, call, call.flags) });
export const pause = plain('pause', 'freeze', 'Pause instances');
export const resume = plain('resume', 'unfreeze', 'Resume instances');

async function changeState(verb: Verb, call: Pick<Call, 'cli' | 'args' | 'requireCount'>, given: Partial<Flags>): Promise<void> {
  const flags: Flags = { ...NONE, ...given };
  const { cli, args } = call;
  if (flags['override-boot'] !== '' && (flags.all || args.length > 1)) throw new Error('--override-boot only works with a single instance');
  if (flags.all) return changeAll(verb, cli, args, flags);
  call.requireCount(1, -1);
  if (flags.console !== '' && args.length !== 1) throw new Error('--console only works with a single instance');
  const results = await Promise.allSettled(args.map((name) => changeOne(verb, cli, name, flags)));
  if (results.length === 1) {
    const [only] = results;
    if (only!.status === 'rejected') throw only!.reason;
    return;
  }
  reportFailures(verb, args, results);
}

function reportFailures(verb: Verb, names: readonly string[], results: readonly PromiseSettledResult<void>[]): void {
  const failed = results.find((result) => result.status === 'rejected');
  results.forEach((result, index) => {
    if (result.status === 'fulfilled') return;
    for (const line of `error: ${withLocalTimes(messageOf(result.reason))}`.split('\n')) printErrorLine(`${names[index]!}: ${line}`);
  });
  if (failed === undefined) return;
  printErrorLine();
  throw new Error(`Some instances failed to ${verb}`, { cause: failed.reason });
}

/** One request per server, which takes care of all its instances. */
async function changeAll(verb: Verb, cli: Cli, args: readonly string[], flags: Flags): Promise<void> {
  const resources = await cli.resources(args.length === 0 ? [`${cli.config.defaultRemote}:`] : args);
  if (resources.some(({ name }) => name !== '')) throw new Error('Both --all and instance name given');
  if (flags.console !== '') throw new Error("--console can't be used with --all");
  for (const { remote, client } of resources) {
    const state: InstanceStatePut = stateOf(ACTIONS[verb], flags, verb === 'stop' && flags.stateful);
    try {
      await requireProject(client);
      await runOperation(client, new Progress(cli.quiet), { method: 'PUT', url: '/1.0/instances', body: { state } });
    } catch (error) {
      throw new Error(`${remote}: ${messageOf(error)}`, { cause: error });
    }
  }
}

const stateOf = (action: string, flags: Flags, stateful: boolean): InstanceStatePut => ({
  action,
  timeout: flags.timeout,
  force: flags.force,
  stateful,
});

async function changeOne(verb: Verb, cli: Cli, argument: string, flags: Flags): Promise<void> {
  if (verb === 'stop' && flags.force && flags.console !== '') throw new Error("--console can't be used while forcing instance shutdown");
  const { client, name } = await cli.resource(argument);
  if (name === '') throw new Error(`Must supply instance name for: "${argument}"`);
  let action = ACTIONS[verb];
  let stateful = verb === 'stop' && flags.stateful;
  if (verb === 'start') {
    const { value: current } = await client.get<Instance>(path`/1.0/instances/${name}`);
    if (current.status_code === StatusCode.Frozen) action = 'unfreeze';
    else stateful = current.stateful && !flags.stateless;
    if (flags['override-boot'] !== '') await (await import('./override-boot.js')).overrideBoot(client, current, flags['override-boot']);
  }
  const request = { method: 'PUT', url: path`/1.0/instances/${name}/state`, body: stateOf(action, flags, stateful) };
  if (verb === 'stop' && flags.console !== '') {
    await client.operation(request.method, request.url, request.body);
    return attachConsole(cli, client, name, { type: flags.console });
  }
  // A refused request is reported as it is; only work that began has a log to point to.
  const progress = new Progress(cli.quiet);
  const events = await eventsFor(client, progress);
  const operation = await client.operation(request.method, request.url, request.body, { events });
  try {
    await waitFor(operation, progress);
  } catch (error) {
    const { projectOverride } = cli.config;
    const project = projectOverride !== '' && projectOverride !== 'default' ? ` --project ${projectOverride}` : '';
    throw new Error(`${messageOf(error)}\nTry \`incus info --show-log ${argument}${project}\` for more info`, { cause: error });
  } finally {
    events?.close();
    progress.done();
  }
  if (flags.console !== '') await consoleOfNew(cli, client, name, flags.console);
}
