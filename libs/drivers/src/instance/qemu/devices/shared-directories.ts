import { join } from 'node:path';
import { isTrue } from '@incus/api/values/go-text.js';
import { isWindows, VM_HARDWARE_KEY } from '@incus/api/instances/vm-hardware.js';
import { Fault, notImplemented } from '@incus/base/fault.js';
import { NOBODY } from '../../../host/programs/confinement.js';
import { run } from '../../../host/programs/process.js';
import type { IdRange } from '../../spec/id-range.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { mountCommand } from '../../../storage/cephfs/kernel-mount.js';
import type { ShareSpec } from '../../spec/mount.js';
import type { HelperProcesses } from '../host/helper-processes.js';
import { existsSync } from '../../../host/lanes/blocking.js';

/** The paths of virtiofsd in the distributions. */
const PLACES = ['/usr/libexec/virtiofsd', '/usr/lib/qemu/virtiofsd', '/usr/lib/virtiofsd', '/usr/bin/virtiofsd'];

export const findVirtiofsd = (): string | undefined => PLACES.find(existsSync);

/** QEMU's own, until 7.2, takes its options in another form. */
const OF_QEMU = '/usr/lib/qemu/virtiofsd';

/** A directory that can be given to the guest. */
export interface ReadyShare {
  readonly spec: ShareSpec;
  /** The socket of its virtiofsd, in the VM's run directory. Undefined if QEMU serves it by 9p. */
  readonly socket: string | undefined;
}

/** Starts virtiofsd for each shared directory. @throws Fault naming the device */
export async function serveDirectories(helpers: HelperProcesses, mounts: readonly ShareSpec[]): Promise<ReadyShare[]> {
  const shares: ReadyShare[] = [];
  for (const mount of mounts) {
    requireFolder(mount);
    shares.push({ spec: mount, socket: isBy9p(mount, PLACES.some(existsSync)) ? undefined : await serveDirectory(helpers, mount) });
  }
  return shares;
}

/** LXD offers the agent's directory by virtiofs too, and kernels without 9p need that. QEMU cannot save such a device. */
export const wantsConfigByVirtiofs = (spec: Pick<VmSpec, 'config'>): boolean =>
  spec.config[VM_HARDWARE_KEY] === 'lxd' && !isWindows(spec.config) && !isTrue(spec.config['migration.stateful']);

/** @returns Where virtiofsd serves the agent's directory. Undefined: the guest gets it by 9p only. */
export async function serveConfig(helpers: HelperProcesses, spec: VmSpec, source: string): Promise<string | undefined> {
  if (!wantsConfigByVirtiofs(spec) || !PLACES.some(existsSync)) return undefined;
  // No device of an instance has a slash in its name.
  const mount = { device: '/config', source, target: '', readonly: true, recursive: false };
  return serveDirectory(helpers, mount);
}

/** 9p stands in for a missing virtiofsd where it can do what is asked for. */
export const isBy9p = ({ bus, made, owners }: Pick<ShareSpec, 'bus' | 'made' | 'owners'>, hasVirtiofsd: boolean): boolean =>
  bus === '9p' || (bus === undefined && !hasVirtiofsd && made === undefined && owners === undefined);

function requireFolder({ device, made, bus, owners }: ShareSpec): void {
  if (owners !== undefined && bus === '9p') throw notImplemented(`io.bus=9p together with raw.idmap (device "${device}")`);
  const what = made?.kind === 'cephfs' ? 'a CephFS source' : 'a subpath of a directory or volume';
  if (made !== undefined && bus === '9p') throw notImplemented(`io.bus=9p for ${what} (device "${device}")`);
}

/** @returns Where it listens, in the instance's run directory. */
export async function serveDirectory(helpers: HelperProcesses, spec: ShareSpec): Promise<string> {
  const { device } = spec;
  requireFolder(spec);
  const program = findVirtiofsd();
  if (program === undefined)
    throw new Fault('invalid', `Device "${device}" needs virtiofsd to share a directory: install the package "virtiofsd"`);
  const acls = await aclOptions(program);
  const command = (socket: string): [string, ...string[]] => {
    const served = spec.made === undefined ? spec.source : join(helpers.folder, `${socket}.shared`);
    return withRights(spec, served, helpers.sidecarPath, [program, ...optionsOf(program, socket, { ...spec, source: served }), ...acls]);
  };
  return helpers.start(device, command);
}

/** A virtiofsd that cannot negotiate POSIX ACLs would refuse guests without them, such as Windows and Linux before 5.13. */
export async function aclOptions(program: string): Promise<string[]> {
  const { stdout } = await run([program, '--print-capabilities']);
  return stdout.includes('"posix-acl-negotiation-mode"') ? ['--posix-acl=auto'] : [];
}

/** Values of `io.cache` in the words of virtiofsd. QEMU's own cannot cache metadata alone. */
const CACHES = { none: 'never', metadata: 'metadata', unsafe: 'always' } as const;
const CACHES_OF_QEMU = { none: 'none', metadata: 'none', unsafe: 'always' } as const;

/** Pure. A comma in a path is no new option. */
export function optionsOf(
  program: string,
  socket: string,
  { source, cache, threads }: Pick<ShareSpec, 'source' | 'cache' | 'threads'>,
): string[] {
  const mode = cache === undefined ? 'auto' : (program === OF_QEMU ? CACHES_OF_QEMU : CACHES)[cache];
  const common = [`--socket-path=${socket}`, ...(threads === undefined ? [] : [`--thread-pool-size=${threads}`])];
  if (program === OF_QEMU) return [...common, '-f', '-o', `source=${source.replace(/[\\,]/g, '\\$&')},xattr,cache=${mode}`];
  return [...common, `--shared-dir=${source}`, `--cache=${mode}`, '--xattr', '--announce-submounts'];
}

/** Lines of a map for a mount: from ids on disk to those of the guest. Without any of a kind, the guest's root is `nobody`. */
function mapOf(owners: readonly IdRange[], wanted: 'uid' | 'gid'): string {
  const ranges = owners.filter(({ kind }) => kind === wanted || kind === 'both');
  return ranges.map(({ hostId, containerId, count }) => `${hostId} ${containerId} ${count}\n`).join('') || `${NOBODY} 0 1\n`;
}

/**
 * virtiofsd serves a mount of its own, which the guest cannot bypass: read-only if configured, with the guest's id map, and confined to the
 * subdirectory if only one is shared.
 */
function withRights(
  { readonly, made, owners }: ShareSpec,
  served: string,
  sidecarPath: string,
  command: [string, ...string[]],
): [string, ...string[]] {
  if (!readonly && made === undefined && owners === undefined) return command;
  const steps = [
    ...mountSteps(made, served, sidecarPath),
    ...(owners === undefined ? [] : [[sidecarPath, 'idmap', served, mapOf(owners, 'uid'), mapOf(owners, 'gid')]]),
    ...(readonly ? [['mount', '-o', 'remount,bind,ro', served]] : []),
  ];
  // The script only names its arguments: no path becomes part of it.
  const lines = steps.map((words) => `${words.map((_word, index) => `"$${index + 1}"`).join(' ')}; shift ${words.length}`);
  return [
    'unshare',
    '--mount',
    '--propagation=private',
    'sh',
    '-euc',
    [...lines, 'exec "$@"'].join('\n'),
    'sh',
    ...steps.flat(),
    ...command,
  ];
}

function mountSteps(made: ShareSpec['made'], served: string, sidecarPath: string): (readonly string[])[] {
  if (made === undefined) return [['mount', '--bind', served, served]];
  if (made.kind === 'part') return [[sidecarPath, 'stage', made.directory, made.path, served]];
  return [['mkdir', '-p', served], mountCommand(made, served)];
}
