import type { StorageVolume, StorageVolumeSnapshot } from '@incus/api/storage/storage-volume.js';
import { messageOf } from '@incus/base/fault.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { path } from '@incus/client/incus-client.js';
import type { Cli } from '../../cli/cli.js';
import { command } from '../../cli/command.js';
import { dryRun, printPlan } from '../transfer/dry-run.js';
import type { FlagValues } from '../../cli/flags.js';
import { boolFlag, textFlag } from '../../cli/flags.js';
import { runOperation } from '../../cli/wait.js';
import { splitOnce } from '../../input/key-values.js';
import { quoted } from '../../output/go-text.js';
import { Progress } from '../../output/progress.js';
import type { Request, SendingSide } from '../transfer/migrate.js';
import { migrate, sameConnection } from '../transfer/migrate.js';
import { locateVolume, volumeUrlOf } from './volume-name.js';
import { renameVolume } from './volume-rename.js';

const MOVE_FLAGS = {
  mode: textFlag('Transfer mode. One of pull (default), push or relay.', { initial: 'pull' }),
  target: textFlag('Cluster member name'),
  'destination-target': textFlag('Destination cluster member name'),
  'target-project': textFlag('Copy to a project different from the source'),
};
const FLAGS = {
  ...MOVE_FLAGS,
  'volume-only': boolFlag('Copy the volume without its snapshots'),
  refresh: boolFlag('Refresh and update the existing storage volume copies'),
  'refresh-exclude-older': boolFlag('During refresh, exclude source snapshots earlier than latest target snapshot'),
};
type Flags = FlagValues<typeof FLAGS>;

export const copy = command({
  name: 'copy',
  aliases: ['cp'],
  usage: '[<remote>:]<pool>/<volume>[/<snapshot>] [<remote>:]<pool>/<volume>',
  short: 'Copy custom storage volumes',
  arity: [2, 2],
  flags: FLAGS,
  run: ({ cli, args, flags }) => transfer(cli, args, flags, false),
});

export const move = command({
  name: 'move',
  aliases: ['mv'],
  usage: '[<remote>:]<pool>/<volume> [<remote>:]<pool>/<volume>',
  short: 'Move custom storage volumes between pools',
  arity: [2, 2],
  flags: {
    ...MOVE_FLAGS,
    mode: textFlag('Transfer mode, one of pull (default), push or relay', { initial: 'pull' }),
    'target-project': textFlag('Move to a project different from the source'),
    'dry-run': dryRun,
  },
  async run({ cli, args, flags }) {
    const [source, target] = args.map((argument) => place(cli, argument));
    if (source!.text === '') throw new Error('Missing source volume name');
    if (source!.pool === '') throw new Error('No storage pool for source volume specified');
    if (target!.pool === '') throw new Error('No storage pool for target volume specified');
    const all = { ...flags, 'volume-only': false, refresh: false, 'refresh-exclude-older': false };
    if (flags['dry-run']) return planMove(await sourceOf(cli, args[0]!, all), await targetOf(cli, args[1]!, all), all);
    const staysThere = source!.remote === target!.remote && source!.pool === target!.pool;
    if (staysThere && flags['destination-target'] === '' && flags['target-project'] === '') {
      const located = await locateVolume(cli, [`${source!.remote}:${source!.pool}`, source!.volume], flags.target);
      return renameVolume(cli, located, target!.volume);
    }
    await transfer(cli, args, all, true);
  },
});

interface Place {
  readonly remote: string;
  readonly text: string;
  /** Empty when only one part was given. */
  readonly pool: string;
  readonly volume: string;
}

function place(cli: Cli, argument: string): Place {
  const { remote, name } = cli.config.parseRemote(argument);
  const [first, rest] = splitOnce(name, '/');
  return name.includes('/') ? { remote, text: name, pool: first, volume: rest } : { remote, text: name, pool: '', volume: name };
}

interface Source {
  readonly client: IncusClient;
  readonly pool: string;
  /** Name with the snapshot, where one is copied. */
  readonly name: string;
  readonly volume: StorageVolume;
}

async function sourceOf(cli: Cli, argument: string, flags: Flags): Promise<Source> {
  const { remote, text, pool, volume: name } = place(cli, argument);
  if (text === '') throw new Error('Missing source volume name');
  let client = await cli.server(remote);
  const clustered = await client.isClustered();
  if (flags.target !== '' && !clustered) throw new Error('Cannot set --target when source server is not clustered');
  if (pool === '') throw new Error('No storage pool for source volume specified');
  if (flags.target !== '') client = client.useTarget(flags.target);
  const [parent, snapshot] = splitOnce(name, '/');
  const { value: volume } = await client.get<StorageVolume>(volumeUrlOf(pool, 'custom', parent));
  if (name.includes('/') && flags['volume-only']) throw new Error('Cannot set --volume-only when copying a snapshot');
  if (volume.location !== '' && volume.location !== 'none') {
    if (flags.target !== '' && flags.target !== volume.location) {
      throw new Error(`Given target ${quoted(flags.target)} does not match source volume location ${quoted(volume.location)}`);
    }
    client = client.useTarget(volume.location);
  }
  if (!name.includes('/')) return { client, pool, name, volume };
  const url = `${volumeUrlOf(pool, 'custom', parent)}/snapshots/${encodeURIComponent(snapshot)}`;
  const { value } = await client.get<StorageVolumeSnapshot>(url);
  return { client, pool, name, volume: { ...volume, name, config: value.config, description: value.description } };
}

interface Target {
  /** In the source's project; see inProject. */
  readonly client: IncusClient;
  readonly pool: string;
  readonly name: string;
}

async function targetOf(cli: Cli, argument: string, flags: Flags): Promise<Target> {
  const { remote, pool, volume: name } = place(cli, argument);
  const client = await cli.server(remote);
  const member = flags['destination-target'];
  if (member !== '' && !(await client.isClustered()))
    throw new Error('Cannot set --destination-target when destination server is not clustered');
  if (pool === '') throw new Error('No storage pool for target volume specified');
  return { client: member === '' ? client : client.useTarget(member), pool, name };
}

async function transfer(cli: Cli, args: readonly string[], flags: Flags, isMove: boolean): Promise<void> {
  const source = await sourceOf(cli, args[0]!, flags);
  const target = await targetOf(cli, args[1]!, flags);
  const progress = Progress.timed(cli.quiet, `${isMove ? 'Moving' : 'Copying'} the storage volume`);
  try {
    const request = isMove ? await moveRequest(source, target, flags) : undefined;
    if (request !== undefined) await runOperation(request.client, progress, { method: 'POST', url: request.url, body: request.body });
    else {
      if (isMove) requireUnused(source);
      await copyVolume(source, target, flags, progress);
      if (isMove) await removeSource(source);
    }
  } finally {
    progress.done();
  }
  new Progress(cli.quiet).done(`Storage volume ${isMove ? 'moved' : 'copied'} successfully!`);
}

/** Without `--destination-target` the volume stays on its member. @returns Undefined if the server cannot make this move in one operation. */
async function moveRequest(
  source: Source,
  target: Target,
  flags: Flags,
): Promise<{ client: IncusClient; url: string; body: object } | undefined> {
  if (!sameConnection(source.client, target.client)) return undefined;
  const project = flags['target-project'];
  const url = volumeUrlOf(source.pool, 'custom', source.name);
  const body = { name: target.name, pool: target.pool, ...(project === '' ? {} : { project }) };
  const { location } = source.volume;
  if (target.client.target === '' || target.client.target === location) return { client: source.client, url, body };
  if (!(await target.client.hasExtension('x_volume_moves'))) return undefined;
  return { client: target.client, url, body: { ...body, migration: true, source: { location: location || 'none' } } };
}

async function planMove(source: Source, target: Target, flags: Flags): Promise<void> {
  const request = await moveRequest(source, target, flags);
  if (request === undefined) throw new Error('--dry-run needs a move that one server can make by itself');
  await printPlan(request.client, request.url, { action: 'move', move: request.body });
}

/** The source could not be deleted after its copy. */
function requireUnused({ volume }: Source): void {
  const [user] = volume.used_by ?? [];
  if (user !== undefined) throw new Error(`Volume ${quoted(volume.name)} cannot be moved: it is still in use by ${user}. Detach it first`);
}

async function removeSource(source: Source): Promise<void> {
  try {
    await source.client.delete(volumeUrlOf(source.pool, source.volume.type, source.name));
  } catch (error) {
    throw new Error(`Failed deleting source volume after copy: ${messageOf(error)}`, { cause: error });
  }
}

async function copyVolume(source: Source, target: Target, flags: Flags, progress: Progress): Promise<void> {
  const project = flags['target-project'];
  const client = project === '' ? target.client : target.client.useProject(project);
  const { volume } = source;
  const url = path`/1.0/storage-pools/${target.pool}/volumes/${volume.type}`;
  const common = {
    name: volume.name,
    pool: source.pool,
    volume_only: flags['volume-only'],
    refresh: flags.refresh,
    refresh_exclude_older: flags['refresh-exclude-older'],
  };
  const bodyWith = (from: object): object => ({
    name: target.name,
    type: volume.type,
    config: volume.config,
    description: volume.description,
    content_type: volume.content_type,
    source: { certificate: '', ...common, ...from },
  });
  const isBeside = volume.location === client.target || (volume.location === 'none' && client.target === '');
  if (sameConnection(client, source.client) && (isBeside || (await client.hasExtension('cluster_internal_custom_volume_copy')))) {
    const sameProject = (client.project || 'default') === (source.client.project || 'default');
    const from = {
      type: 'copy',
      ...(sameProject ? {} : { project: source.client.project || 'default' }),
      location: source.client.target,
    };
    await runOperation(client, progress, { method: 'POST', url, body: bodyWith(from) });
    return;
  }
  await migrate({
    mode: flags.mode,
    source: source.client,
    target: client,
    progress,
    send: (to) => sendRequest(source, flags, to),
    receive: (from) => ({ method: 'POST', url, body: bodyWith(from) }),
    failures: { receive: 'Failed storage volume creation', send: 'Failed storage volume migration' },
    unreachable: "The target server isn't listening on the network",
  });
}

/** A snapshot is sent by itself, from an address of its own. */
function sendRequest({ pool, volume }: Source, flags: Flags, to: SendingSide | undefined): Request {
  const [parent, snapshot] = volume.name.split('/') as [string, string | undefined];
  const url = volumeUrlOf(pool, volume.type, parent);
  const target = to ?? null;
  if (snapshot === undefined) {
    return { method: 'POST', url, body: { name: parent, pool, migration: true, volume_only: flags['volume-only'], target } };
  }
  return { method: 'POST', url: `${url}/snapshots/${encodeURIComponent(snapshot)}`, body: { name: snapshot, migration: true, target } };
}
