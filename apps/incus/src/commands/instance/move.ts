import type { Instance } from '@incus/api/instances/instance.js';
import { messageOf } from '@incus/base/fault.js';
import { ApiError } from '@incus/client/api-error.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { path } from '@incus/client/incus-client.js';
import { CodedError } from '../../coded-error.js';
import type { Cli } from '../../cli/cli.js';
import { command } from '../../cli/command.js';
import { dryRun, printPlan } from '../transfer/dry-run.js';
import type { FlagValues } from '../../cli/flags.js';
import { boolFlag, listFlag, textFlag } from '../../cli/flags.js';
import { runOperation } from '../../cli/wait.js';
import { parseDeviceOverrides } from '../../input/key-values.js';
import { quoted } from '../../output/go-text.js';
import { Progress } from '../../output/progress.js';
import { copyInstance, MODES_HELP } from './copy.js';
import { deleteInstance } from './delete.js';

const DEFAULT_MODE = 'pull';
const FLAGS = {
  config: listFlag('Config key/value to apply to the target instance', 'c'),
  device: listFlag('New key/value to apply to a specific device', 'd'),
  profile: listFlag('Profile to apply to the target instance', 'p'),
  'no-profiles': boolFlag('Unset all profiles on the target instance'),
  'instance-only': boolFlag('Move the instance without its snapshots'),
  mode: textFlag('Transfer mode. One of pull, push or relay.', { initial: DEFAULT_MODE }),
  refresh: boolFlag('Transfer the instance incrementally, reducing the downtime of a running instance'),
  stateless: boolFlag('Copy a stateful instance stateless'),
  storage: textFlag('Storage pool name', { short: 's' }),
  target: textFlag('Cluster member name'),
  'target-project': textFlag('Copy to a project different from the source'),
  'allow-inconsistent': boolFlag('Ignore copy errors for volatile files'),
  'dry-run': dryRun,
};
type Flags = FlagValues<typeof FLAGS>;

export const move = command({
  name: 'move',
  aliases: ['mv'],
  usage: '[<remote>:]<instance> [<remote>:][<instance>]',
  short: 'Move instances within or in between servers',
  long: `Move instances within or in between servers

A running instance with migration.stateful=true keeps its memory: a container
between the members of a cluster, a VM also between servers. With --stateless
it is stopped, moved and started again.

${MODES_HELP}`,
  example: `incus move [<remote>:]<source instance> [<remote>:][<destination instance>] [--instance-only]
    Move an instance between two hosts, renaming it if destination name differs.

incus move <old name> <new name> [--instance-only]
    Rename a local instance.`,
  arity: [1, 2],
  flags: FLAGS,
  async run({ cli, args, flags, requireCount }) {
    const elsewhere = flags.target !== '' || flags['target-project'] !== '' || flags.storage !== '';
    const sourceArgument = args[0]!;
    const source = cli.config.parseRemote(sourceArgument);
    const { defaultRemote } = cli.config;
    // Without a target or a flag that names one, the instance of a different remote moves to the default remote.
    if (!elsewhere && source.remote === defaultRemote) requireCount(2, 2);
    const targetArgument = args[1] ?? (elsewhere ? sourceArgument : `${defaultRemote}:`);
    const target = cli.config.parseRemote(targetArgument);
    const sameRemote = source.remote === target.remote;
    if (flags.refresh && !flags.stateless) throw new Error('--refresh can only be used with --stateless');
    if (flags.refresh && (!sameRemote || flags.target === '' || flags.mode !== DEFAULT_MODE))
      throw new Error('--refresh can only be used with --target, within one cluster');
    if (sameRemote && !elsewhere) {
      if (flags.config ?? flags.device ?? flags.profile ?? flags['no-profiles'])
        throw new Error("Can't override configuration or profiles in local rename");
      const client = await cli.server(source.remote);
      if (flags['dry-run']) return printPlan(client, path`/1.0/instances/${source.name}`, { action: 'move', move: { name: target.name } });
      await (await client.operation('POST', path`/1.0/instances/${source.name}`, { name: target.name })).wait();
      return;
    }
    if (sameRemote && flags.mode === DEFAULT_MODE)
      return moveOnServer(cli, source.name, cli.config.parseRemote(targetArgument).name, source.remote, flags);
    if (flags['dry-run']) throw new Error('--dry-run cannot be used with a different server, or with --mode');
    await copyInstance(cli, sourceArgument, targetArgument, {
      ...flags,
      mode: flags.mode || DEFAULT_MODE,
      ephemeral: undefined,
      live: !flags.stateless,
      refresh: false,
      'refresh-exclude-older': false,
      keepVolatile: true,
      move: true,
    });
    try {
      await deleteInstance(await cli.server(source.remote), source.name, true, true);
    } catch (error) {
      throw new Error(`Failed to delete original instance after copying it: ${messageOf(error)}`, { cause: error });
    }
  },
});

/** To another pool, project or member; the server does it all. */
async function moveOnServer(cli: Cli, name: string, newName: string, remote: string, flags: Flags): Promise<void> {
  if (name === '') throw new Error('You must specify a source instance name');
  const server = await cli.server(remote);
  if (flags.target !== '' && !(await server.isClustered()))
    throw new CodedError('target-without-cluster', '--target can only be used with clusters');
  if (flags.refresh) await server.requireExtension('instance_refresh_migration');
  const client = flags.target === '' ? server : server.useTarget(flags.target);
  const body = {
    name: newName || name,
    migration: true,
    live: !flags.stateless,
    instance_only: flags['instance-only'],
    ...(flags.refresh ? { refresh: true } : {}),
    pool: flags.storage,
    project: flags['target-project'],
    ...(flags.profile === undefined && !flags['no-profiles'] ? {} : { Profiles: flags.profile ?? [] }),
    ...(flags.config === undefined ? {} : { Config: configOf(flags.config) }),
    ...(flags.device === undefined ? {} : { Devices: await devicesOf(client, name, flags.device) }),
  };
  if (flags['dry-run']) return printPlan(client, path`/1.0/instances/${name}`, { action: 'move', move: body });
  const progress = Progress.timed(cli.quiet, 'Transferring instance');
  try {
    await runOperation(client, progress, { method: 'POST', url: path`/1.0/instances/${name}`, body });
  } catch (error) {
    throw new Error(`Migration ${error instanceof ApiError ? 'API' : 'operation'} failure: ${messageOf(error)}`, { cause: error });
  }
}

function configOf(entries: readonly string[]): Record<string, string> {
  return Object.fromEntries(
    entries.map((entry) => {
      const at = entry.indexOf('=');
      if (at < 0) throw new CodedError('key-value', `Bad key=value pair: ${quoted(entry)}`);
      return [entry.slice(0, at), entry.slice(at + 1)];
    }),
  );
}

async function devicesOf(client: IncusClient, name: string, entries: readonly string[]): Promise<Record<string, Record<string, string>>> {
  const overrides = parseDeviceOverrides(entries);
  const { value: instance } = await client.get<Instance>(path`/1.0/instances/${name}`);
  return Object.fromEntries([...overrides].map(([device, options]) => [device, { ...instance.expanded_devices?.[device], ...options }]));
}
