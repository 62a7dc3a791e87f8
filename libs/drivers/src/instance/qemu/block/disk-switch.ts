import { createHash } from 'node:crypto';
import { join } from 'node:path';
import type { Duplex } from 'node:stream';
import { setTimeout as pause } from 'node:timers/promises';
import type { DiskSpec } from '../../spec/disk.js';
import { type LiveOrder, type LocalCopyOrder, tpmKeepsPool } from '../../capabilities/live-migration.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { type BlockNode, bytesOfNode, nodeNames } from '../monitor/block-nodes.js';
import { blockJobs, findBlockJob, mirrorUntilReady } from '../monitor/block-jobs.js';
import { prepareFirmware } from '../firmware/firmware.js';
import { MirrorTarget } from './mirror-target.js';
import type { QmpClient } from '../monitor/qmp-client.js';
import { diskNode } from '../devices/qemu-disks.js';
import { nodeName, otherNode } from '../options/qemu-names.js';
import { bytesOfDisk } from '../../../disk/disk-file.js';
import { ifPresent } from '../../../host/files/if-present.js';
import { type ReadyDisk, readyDisk } from '../devices/ready-disk.js';
import { constants, readdir, readlink, realpath, stat, syncPath } from '../../../host/lanes/files.js';
import { giveFile } from './give-file.js';

/** Moves the disks of a running VM to a different pool on the same member. QEMU writes to both copies until the daemon chooses one. */

const PREFIX = 'switch_';
const LOOK_MS = 5;
const NVRAM_COPY_MS = 60_000;
const NVRAM_NODE = 'qemu_nvram';

/** Tells a later daemon where a job writes to. */
const jobOf = (volumePath: string, node: string): string =>
  `${PREFIX}${createHash('sha256').update(volumePath).digest('hex').slice(0, 16)}_${node}`;

interface BlockDevice {
  readonly inserted?: { readonly 'node-name'?: string };
}

/** A disk and the block node that has it when the VM starts. */
interface SwitchedDisk {
  readonly node: string;
  readonly disk: ReadyDisk;
}

/** @param devices Names of the disks in the volume. @throws Fault `invalid` for a disk that cannot move */
async function disksToCopy(after: VmSpec, devices: readonly string[]): Promise<readonly SwitchedDisk[]> {
  const [tpm] = after.tpms;
  if (tpm !== undefined) throw tpmKeepsPool(tpm);
  const disks = after.disks.filter(({ device }) => devices.includes(device));
  const found = await Promise.all(disks.map(async (spec) => ({ node: nodeName(spec.device), disk: await readyDisk(spec) })));
  const firmware = await prepareFirmware(after);
  if (firmware?.kind !== 'uefi') return found;
  const settings: DiskSpec = {
    ...{ device: 'nvram', source: { path: firmware.nvram }, isOwn: true, kind: 'disk', readonly: false },
    ...{ bus: 'virtio-scsi', cache: 'writeback', bootPriority: 0, limits: {} },
  };
  return [...found, { node: NVRAM_NODE, disk: await readyDisk(settings) }];
}

/** The part of `DiskMirrors` that copies a disk while the guest runs. */
interface Mirrors {
  mirror(device: string, serve: (socket: Duplex) => void, order: LiveOrder): Promise<void>;
  finish(): Promise<void>;
}

/**
 * Resolves when both places are equal and the guest is paused. The content of disks passes through the daemon, which keeps holes.
 * QEMU can switch only to the target of a mirror, so a second mirror, which has nothing to copy, then goes to the disk itself.
 * @param after With the places that they go to.
 */
export async function copyDisks(monitor: QmpClient, mirrors: Mirrors, after: VmSpec, order: LocalCopyOrder): Promise<void> {
  const disks = await disksToCopy(after, order.disks);
  const targets: MirrorTarget[] = [];
  const joinLater: (() => Promise<void>)[] = [];
  try {
    for (const { node, disk } of disks) {
      const nodes = await addOtherNode(monitor, node, disk);
      const id = jobOf(after.volumePath, node);
      const words = { what: 'copy', reason: 'is there room in the pool?' };
      const connect = (sync: 'full' | 'none'): Promise<void> =>
        mirrorUntilReady(monitor, { 'job-id': id, ...nodes, sync }, { ...order, onProgress: () => undefined }, words);
      if (node === NVRAM_NODE) await connect('full');
      else {
        const target = await MirrorTarget.open(disk.path, { isBlank: order.areDisksBlank, signal: order.signal });
        targets.push(target);
        await mirrors.mirror(disk.spec.device, (socket) => target.serve(socket), order);
        joinLater.push(() => connect('none'));
      }
    }
    await monitor.run('stop');
    await mirrors.finish();
  } finally {
    // A failed write is the cause of a failed mirror, and replaces its error.
    await Promise.all(targets.map((target) => target.close()));
  }
  for (const connect of joinLater) await connect();
  // Writes that the guest saw completed must survive a power cut.
  await Promise.all(disks.map(({ disk }) => syncPath(disk.path)));
}

/**
 * Gives a VM that arrived with a copy of its files the NVRAM in its volume, which is mounted over that copy now. Does nothing for
 * other VMs.
 */
export async function followNvram(monitor: QmpClient, pid: number, spec: VmSpec): Promise<void> {
  const [nvram] = await disksToCopy({ ...spec, tpms: [] }, []);
  if (nvram === undefined || !(await hasCoveredFile(pid, nvram.disk.path))) return;
  await recoverDisks(monitor, spec.volumePath);
  if (!(await hasCoveredFile(pid, nvram.disk.path))) return;
  const job = {
    'job-id': jobOf(spec.volumePath, NVRAM_NODE),
    ...(await addOtherNode(monitor, NVRAM_NODE, nvram.disk)),
    sync: 'full',
  } as const;
  const order = { signal: AbortSignal.timeout(NVRAM_COPY_MS), onProgress: () => undefined };
  try {
    await mirrorUntilReady(monitor, job, order, { what: 'copy', reason: 'does the pool answer?' });
  } finally {
    await recoverDisks(monitor, spec.volumePath);
  }
}

/** Whether a process has a file of this path open, and none of them is the file that the path leads to now. */
async function hasCoveredFile(pid: number, path: string): Promise<boolean> {
  const [directory, wanted] = [`/proc/${pid}/fd`, await realpath(path)];
  const devices: number[] = [];
  for (const name of await readdir(directory)) {
    const isSame = (await ifPresent(readlink(join(directory, name)))) === wanted;
    if (isSame) devices.push((await stat(join(directory, name))).dev);
  }
  return devices.length > 0 && !devices.includes((await stat(wanted)).dev);
}

/** Opens the new place of a disk in QEMU. @returns The nodes of both places. */
async function addOtherNode(
  monitor: QmpClient,
  node: string,
  disk: ReadyDisk,
): Promise<{ readonly device: string; readonly target: string }> {
  const device = await currentNode(monitor, node);
  const target = device === node ? otherNode(node) : node;
  const isDirect = disk.spec.cache === 'none' && disk.canBypassCache;
  const size = await bytesOfNode(monitor, device);
  const isLarger = (await bytesOfDisk(disk.path)) > size;
  const set = await giveFile(monitor, disk.path, constants.O_RDWR | (isDirect ? constants.O_DIRECT : 0), target);
  const { 'node-name': _, ...whole } = diskNode({ ...disk, path: `/dev/fdset/${set}` });
  // QEMU mirrors only to a target of the same size. The guest sees the rest of a larger one after its next start.
  const options = isLarger ? { driver: 'raw', size, file: whole, cache: whole['cache'], discard: 'unmap' } : whole;
  await monitor.run('blockdev-add', { ...options, 'node-name': target });

  return { device, target };
}

/** Switches the VM to the disks in this volume. Does nothing unless this or an earlier daemon has copied them. */
export async function recoverDisks(monitor: QmpClient, volumePath: string): Promise<void> {
  for (const { device, ready } of await blockJobs(monitor, PREFIX)) {
    const goesThere = ready && device.startsWith(jobOf(volumePath, ''));
    await (goesThere ? monitor.run('block-job-complete', { device }) : monitor.run('block-job-cancel', { device, force: true }));
    while ((await findBlockJob(monitor, device)) !== undefined) await pause(LOOK_MS);
  }
  const used = new Set((await monitor.run<readonly BlockDevice[]>('query-block')).map(({ inserted }) => inserted?.['node-name']));
  for (const name of await nodeNames(monitor)) {
    const isPaired = [...used].some((one) => one !== undefined && otherNode(one) === name);
    if (!isPaired || used.has(name)) continue;
    await monitor.run('blockdev-del', { 'node-name': name });
    await closeFiles(monitor, name);
  }
}

/** A disk's block node alternates between two names with each move to a different pool. */
export const currentNode = async (monitor: QmpClient, name: string): Promise<string> => nodeAmong(await nodeNames(monitor), name);

/** @returns Undefined for a device that is not a disk of the VM. */
export function nodeOfDevice(nodes: readonly BlockNode[], device: string): BlockNode | undefined {
  const names = nodes.map((node) => node['node-name']);
  return nodes[names.indexOf(nodeAmong(names, nodeName(device)))];
}

const nodeAmong = (present: readonly string[], name: string): string =>
  !present.includes(name) && present.includes(otherNode(name)) ? otherNode(name) : name;

interface FileSet {
  readonly 'fdset-id': number;
  readonly fds: readonly { readonly opaque?: string }[];
}

/** Closes the files that QEMU was given for a removed block node. */
export async function closeFiles(monitor: QmpClient, node: string): Promise<void> {
  for (const set of await fileSetsOf(monitor, node)) await monitor.run('remove-fd', { 'fdset-id': set['fdset-id'] });
}

export const fileSetsOf = async (monitor: QmpClient, node: string): Promise<readonly FileSet[]> =>
  (await monitor.run<readonly FileSet[]>('query-fdsets')).filter(({ fds }) => fds.some(({ opaque }) => opaque === node));
