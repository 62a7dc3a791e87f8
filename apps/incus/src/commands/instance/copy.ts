import { StatusCode } from '@incus/api/values/envelope.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { EGRESS_KEY } from '@incus/api/instances/egress-config.js';
import { dataVersionOf, SOURCE_REPLACED } from '@incus/api/instances/generation.js';
import type { Instance, InstancePut } from '@incus/api/instances/instance.js';
import type { InstanceSnapshot } from '@incus/api/instances/instance-snapshot.js';
import { messageOf } from '@incus/base/fault.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { path } from '@incus/client/incus-client.js';
import { CodedError } from '../../coded-error.js';
import type { Cli } from '../../cli/cli.js';
import { command } from '../../cli/command.js';
import { boolFlag, listFlag, textFlag } from '../../cli/flags.js';
import { runOperation } from '../../cli/wait.js';
import { parseDeviceOverrides } from '../../input/key-values.js';
import { quoted } from '../../output/go-text.js';
import { Progress } from '../../output/progress.js';
import { printErrorLine } from '../../output/stdio.js';
import { migrate, sameConnection } from '../transfer/migrate.js';
import { copiedDisks } from './copied-disks.js';
import { isDependentDisk } from '@incus/api/devices/devices.js';

export const MODES_HELP = `Transfer modes (--mode):
 - pull: Target server pulls the data from the source server (source must listen on network)
 - push: Source server pushes the data to the target server (target must listen on network)
 - relay: The CLI connects to both source and server and proxies the data (both source and target must listen on network)

The pull transfer mode is the default as it is compatible with all server versions.`;

export const copy = command({
  name: 'copy',
  aliases: ['cp'],
  usage: '[<remote>:]<source>[/<snapshot>] [[<remote>:]<destination>]',
  short: 'Copy instances within or in between servers',
  long: `Copy instances within or in between servers\n\n${MODES_HELP}`,
  arity: [1, 2],
  flags: {
    config: listFlag('Config key/value to apply to the new instance', 'c'),
    device: listFlag('New key/value to apply to a specific device', 'd'),
    profile: listFlag('Profile to apply to the new instance', 'p'),
    ephemeral: boolFlag('Ephemeral instance', 'e'),
    mode: textFlag('Transfer mode. One of pull, push or relay', { initial: 'pull' }),
    'instance-only': boolFlag('Copy the instance without its snapshots'),
    stateless: boolFlag('Copy a stateful instance stateless'),
    storage: textFlag('Storage pool name', { short: 's' }),
    target: textFlag('Cluster member name'),
    'target-project': textFlag('Copy to a project different from the source'),
    'no-profiles': boolFlag('Create the instance with no profiles applied'),
    refresh: boolFlag('Perform an incremental copy'),
    'refresh-exclude-older': boolFlag('During incremental copy, exclude source snapshots earlier than latest target snapshot'),
    'allow-inconsistent': boolFlag('Ignore copy errors for volatile files'),
  },
  run: ({ cli, args, flags }) =>
    copyInstance(cli, args[0]!, args[1] ?? '', {
      ...flags,
      mode: flags.mode || 'pull',
      ephemeral: flags.ephemeral,
      live: !flags.stateless && !flags.refresh,
      keepVolatile: flags.refresh,
      move: false,
    }),
});

export interface CopyOptions {
  readonly config: readonly string[] | undefined;
  readonly device: readonly string[] | undefined;
  readonly profile: readonly string[] | undefined;
  readonly 'no-profiles': boolean;
  readonly 'instance-only': boolean;
  readonly 'allow-inconsistent': boolean;
  readonly 'target-project': string;
  readonly target: string;
  readonly storage: string;
  readonly mode: string;
  readonly refresh: boolean;
  readonly 'refresh-exclude-older': boolean;
  /** Undefined keeps what the source is. */
  readonly ephemeral: boolean | undefined;
  /** With the memory of a running instance. */
  readonly live: boolean;
  readonly keepVolatile: boolean;
  /** The first half of a move: what ran before runs again. */
  readonly move: boolean;
}

interface Copy {
  readonly source: IncusClient;
  readonly target: IncusClient;
  /** Of the source; `instance/snapshot` for a snapshot. */
  readonly from: string;
  readonly to: string;
  readonly options: CopyOptions;
  readonly progress: Progress;
}

const isSnapshot = (name: string): boolean => name.includes('/');

/** Copies an instance, or makes one of a snapshot. */
export async function copyInstance(cli: Cli, sourceArgument: string, targetArgument: string, options: CopyOptions): Promise<void> {
  const from = cli.config.parseRemote(sourceArgument);
  const to = cli.config.parseRemote(targetArgument);
  if (from.name === '') throw new Error('You must specify a source instance name');
  if (options.refresh && options['no-profiles']) throw new Error('--no-profiles cannot be used with --refresh');
  // Another server may use the same name.
  const isElsewhere = targetArgument !== '' || from.remote !== to.remote;
  const name = to.name === '' && isElsewhere && options.target === '' ? from.name.split('/')[0]! : to.name;
  if (name === '') throw new Error('You must specify a destination instance name');
  const source = await cli.server(from.remote);
  const server = from.remote === to.remote ? source : await cli.server(to.remote);
  const target = options['target-project'] === '' ? server : server.useProject(options['target-project']);
  if (options.target !== '' && !(await target.isClustered()))
    throw new CodedError('target-without-cluster', 'To use --target, the destination remote must be a cluster');
  const progress = Progress.timed(cli.quiet, 'Transferring instance');
  const copying = {
    source,
    target: options.target === '' ? target : target.useTarget(options.target),
    from: from.name,
    to: name,
    options,
    progress,
  };
  try {
    if (isSnapshot(from.name)) await fromSnapshot(copying);
    else
      await fromInstance(cli, copying).catch((error: unknown) => {
        if (!messageOf(error).includes(SOURCE_REPLACED)) throw error;
        return fromInstance(cli, copying);
      });
  } finally {
    progress.done();
  }
}

function configOverrides(options: CopyOptions): Record<string, string> {
  const config: Record<string, string> = {};
  for (const entry of options.config ?? []) {
    const at = entry.indexOf('=');
    if (at < 0) throw new CodedError('key-value', `Bad key=value pair: ${quoted(entry)}`);
    config[entry.slice(0, at)] = entry.slice(at + 1);
  }
  return config;
}

/** The one disk at `/`; undefined when there is none, or more than one. */
function rootDiskName(devices: DevicesMap): string | undefined {
  const names = Object.keys(devices).filter((name) => {
    const device = devices[name]!;
    return device['type'] === 'disk' && device['path'] === '/' && device['pool'] !== undefined && !device['source'];
  });
  return names.length === 1 ? names[0] : undefined;
}

/** @param present The devices that the source has now. Only their dependent volumes are copied. */
function devicesOf(original: DevicesMap | null, present: DevicesMap, { source, target, to, options }: Copy): DevicesMap {
  const overrides = parseDeviceOverrides(options.device ?? []);
  const isSameProject = sameConnection(source, target) && projectOf(source) === projectOf(target);
  const place = { name: to, pool: options.storage, isSameProject };
  const copied = Object.fromEntries(Object.entries(original ?? {}).filter(([name]) => isDependentDisk(present[name])));
  const isNew = !options.refresh && !options.move;
  const devices: DevicesMap = { ...original, ...(isNew && copiedDisks(copied, Object.fromEntries(overrides), place)) };
  for (const [name, override] of overrides) {
    // A device of type none hides that of a profile; nothing of the old one may stay.
    devices[name] = override['type'] === 'none' ? { type: 'none' } : { ...devices[name], ...override };
  }
  if (options.storage !== '') {
    const root = rootDiskName(devices);
    devices[root ?? 'root'] =
      root === undefined ? { type: 'disk', path: '/', pool: options.storage } : { ...devices[root], pool: options.storage };
  }
  return devices;
}

/** What belongs to one instance only stays behind, except the image it came from, which helps the copy. */
function keptConfig(original: Record<string, string> | null, options: CopyOptions): Record<string, string> {
  const all = { ...original, ...configOverrides(options) };
  const kept = Object.entries(all).filter(([key]) => {
    if (key === 'volatile.last_state.power') return false;
    return options.keepVolatile || key === 'volatile.base_image' || !key.startsWith('volatile.');
  });
  return Object.fromEntries(kept);
}

/** The instance to be made, without where it comes from. */
function request(original: InstancePut | InstanceSnapshot, instance: Instance, copying: Copy): InstancePut & { name: string } {
  const { to, options } = copying;
  const profiles = options.profile === undefined ? (options['no-profiles'] ? [] : original.profiles) : [...options.profile];
  return {
    architecture: original.architecture,
    config: keptConfig(original.config, options),
    devices: devicesOf(original.devices, instance.devices ?? {}, copying),
    ephemeral: options.ephemeral ?? original.ephemeral,
    profiles,
    stateful: false,
    description: '',
    name: to,
  };
}

const projectOf = (client: IncusClient): string => client.project || 'default';

async function copiesByItself({ source, target }: Copy, location: string): Promise<boolean> {
  if (!sameConnection(source, target)) return false;
  return !(await target.isClustered()) || location === target.target || (await target.hasExtension('cluster_internal_copy'));
}

const localSource = ({ source, target }: Copy, name: string): object => ({
  type: 'copy',
  source: name,
  ...(projectOf(source) === projectOf(target) ? {} : { project: projectOf(source) }),
});

const FAILURES = { receive: 'Failed instance creation', send: 'Failed instance migration' };

async function fromInstance(cli: Cli, copying: Copy): Promise<void> {
  const { source, target, from, options, progress } = copying;
  const { value: instance } = await source.get<Instance>(path`/1.0/instances/${from}`);
  const wasRunning = instance.status_code === StatusCode.Running;
  const put = { ...request(instance, instance, copying), stateful: instance.stateful, description: instance.description };
  const live = options.live && wasRunning;
  const isOneOperation = options.refresh && (await target.hasExtension('x_refresh_config'));
  const common = {
    ...(isOneOperation ? { x_refresh_config: true } : {}),
    live,
    instance_only: options['instance-only'],
    refresh: options.refresh,
    refresh_exclude_older: options['refresh-exclude-older'],
    allow_inconsistent: options['allow-inconsistent'],
    certificate: '',
    'base-image': instance.config['volatile.base_image'],
  };
  const bodyWith = (more: object): object => ({ ...put, type: instance.type, source: { ...common, ...more } });
  if (await copiesByItself(copying, instance.location)) {
    const generation = (await target.hasExtension('x_refresh_config'))
      ? { x_generation: dataVersionOf(instance.config, instance.expanded_devices ?? {}) }
      : {};
    const body = bodyWith({ ...localSource(copying, instance.name), ...generation });
    await runOperation(target, progress, { method: 'POST', url: '/1.0/instances', body });
  } else {
    await migrate({
      mode: options.mode,
      source,
      target,
      progress,
      send: (to) => ({
        method: 'POST',
        url: path`/1.0/instances/${from}`,
        body: {
          migration: true,
          live,
          instance_only: common.instance_only,
          allow_inconsistent: common.allow_inconsistent,
          target: to ?? null,
        },
      }),
      receive: (side) => ({ method: 'POST', url: '/1.0/instances', body: bodyWith(side) }),
      failures: FAILURES,
      unreachable: "The target server isn't listening on the network",
    });
  }
  progress.done();
  if (options.refresh && !isOneOperation) await refreshDefinition(cli, copying, put);
  if (!sameConnection(source, target)) warnOfListLeftBehind(instance, put);
  // With its memory, an instance is started by the server that receives it.
  if (options.move && wasRunning && !options.live) {
    await (
      await target.operation('PUT', path`/1.0/instances/${copying.to}/state`, {
        action: 'start',
        timeout: 0,
        force: false,
        stateful: false,
      })
    ).wait();
  }
}

/** The other server does not know what the source's profiles have. */
function warnOfListLeftBehind({ name, expanded_config }: Instance, { config }: InstancePut): void {
  if (expanded_config?.[EGRESS_KEY] && !config[EGRESS_KEY])
    printErrorLine(`Warning: The egress list of ${quoted(name)} is not copied. Check with "incus egress" that the copy has one`);
}

/** On an older or a stock server, a refresh moves only data. Options and devices are brought up to date afterwards. */
async function refreshDefinition(cli: Cli, { target, to }: Copy, put: InstancePut & { name: string }): Promise<void> {
  let current: Instance;
  let etag: string;
  try {
    ({ value: current, etag } = await target.get<Instance>(path`/1.0/instances/${to}`));
  } catch (error) {
    throw new Error(`Failed to refresh target instance '${to}': ${error instanceof Error ? error.message : String(error)}`, {
      cause: error,
    });
  }
  const { 'volatile.idmap.next': _, ...others } = put.config;
  // The server refuses to drop an ID map, which a source that never ran does not have.
  const maps = Object.entries(current.config).filter(([key]) => key.startsWith('volatile.idmap.'));
  const config = { ...Object.fromEntries(maps), ...others };
  const devices = { ...put.devices };
  const root = rootDiskName(devices);
  if (root !== undefined && root === rootDiskName(current.devices))
    devices[root] = { ...devices[root], pool: current.devices[root]!['pool']! };
  const progress = new Progress(cli.quiet, (state) => `Refreshing instance: ${state}`);
  const body = { ...put, config, devices };
  await runOperation(target, progress, { method: 'PUT', url: path`/1.0/instances/${to}`, body, options: { etag } });
}

async function fromSnapshot(copying: Copy): Promise<void> {
  const { source, target, from, to, options, progress } = copying;
  if (options['instance-only']) throw new Error("--instance-only can't be passed when the source is a snapshot");
  if (options.refresh) throw new Error('--refresh can only be used with instances');
  const at = from.indexOf('/');
  const [parent, name] = [from.slice(0, at), from.slice(at + 1)];
  const url = path`/1.0/instances/${parent}/snapshots/${name}`;
  const { value: snapshot } = await source.get<InstanceSnapshot>(url);
  const { value: instance } = await source.get<Instance>(path`/1.0/instances/${parent}`);
  const withState = snapshot.stateful && options.live;
  const put = { ...request(snapshot, instance, copying), stateful: withState };
  const common = { live: false, certificate: '', allow_inconsistent: false, 'base-image': snapshot.config['volatile.base_image'] };
  const bodyWith = (more: object): object => ({ ...put, source: { ...common, ...more } });
  if (await copiesByItself(copying, instance.location)) {
    await runOperation(target, progress, {
      method: 'POST',
      url: '/1.0/instances',
      body: bodyWith(localSource(copying, `${parent}/${name}`)),
    });
    return;
  }
  await migrate({
    mode: options.mode,
    source,
    target,
    progress,
    send: (side) => ({
      method: 'POST',
      url,
      body: { migration: true, name: to, ...(withState ? { live: true } : {}), target: side ?? null },
    }),
    receive: (side) => ({ method: 'POST', url: '/1.0/instances', body: { ...bodyWith(side), type: instance.type } }),
    failures: FAILURES,
    unreachable: "The target server isn't listening on the network",
  });
}
