import { join } from 'node:path';
import { Fault, invalid } from '@incus/base/fault.js';
import { run, TRANSFER } from '../../host/programs/process.js';
import type { VolumeDisk } from '../../disk/disk-file.js';
import type { Fill, PoolSpec, RemovedNodes, VolumeRef } from '../contract/specs.js';
import { rm } from '../../host/lanes/files.js';
import { checkLayout } from './layout-check.js';

/** Where the files of a tree come from. */
export type Origin =
  /** A backup, a stream or another server. */
  | 'outside'
  /** A volume or snapshot on this server. */
  | 'pool'
  /** An image. It lost its device nodes when it was unpacked, so a launch does not walk it again. */
  | 'image';

const EXAMPLES_MAX = 10;

/**
 * The check that a tree passes before it becomes a volume, or the new content of one.
 *
 * 1. The files that the host reads are plain files: see {@link checkLayout}.
 * 2. Device nodes are removed, and the pool's owner is notified. They stay only if the user may run privileged containers.
 *    Content from outside must also be a privileged container or a custom volume to keep them.
 *
 * A snapshot that cannot be changed keeps its nodes. Nothing opens them there, and its copies and restores pass this check.
 */
export class ContentCheck {
  constructor(private readonly sidecar: string) {}

  /** @param path A writable tree. @throws Fault `invalid` */
  async admit(pool: PoolSpec, volume: VolumeRef, path: string, origin: Origin): Promise<void> {
    // The daemon trusts only the index of a backup or migration, and writes this file itself.
    if (origin === 'outside' && volume.type !== 'custom') await rm(join(path, 'backup.yaml'), { force: true, recursive: true });
    await checkLayout(path, volume);
    if (origin === 'image' || !holdsUserFiles(volume) || keepsNodes(pool, volume, origin)) return;
    const { readOnly, ...removed } = await this.removeNodes(path);
    if (readOnly > 0 && origin === 'outside') throw invalid('The volume is read-only and holds device nodes. Remove them at the source');
    report(pool, volume, removed);
  }

  /** Runs `fill` in an empty tree, and checks the result. */
  async fill(pool: PoolSpec, volume: VolumeRef, path: string, disk: VolumeDisk, fill: Fill): Promise<void> {
    const isKept = keepsNodes(pool, volume, 'outside');
    const leftOut = { count: 0, examples: [] as string[] };
    await fill(path, disk, (name) => {
      if (!isKept && ++leftOut.count <= EXAMPLES_MAX) leftOut.examples.push(name);
      return isKept;
    });
    await this.admit(pool, volume, path, 'outside');
    report(pool, volume, leftOut);
  }

  private async removeNodes(path: string): Promise<RemovedNodes & { readonly readOnly: number }> {
    const { exitCode, stdout, stderr } = await run([this.sidecar, 'nodes', path], TRANSFER);
    if (exitCode !== 0) throw new Fault('internal', `Failed to check the volume for device nodes: ${stderr.trim()}`);
    const lines = stdout.trimEnd().split('\n');
    const [count = 0, readOnly = 0] = (lines.pop() ?? '').split(' ').map(Number);
    return { count, readOnly, examples: lines };
  }
}

/** In all other volumes the layout check has seen every file, or no guest can reach them. */
const holdsUserFiles = ({ type, content = 'filesystem' }: VolumeRef): boolean =>
  type === 'container' || (type === 'custom' && content === 'filesystem');

const keepsNodes = (pool: PoolSpec, volume: VolumeRef, origin: Origin): boolean =>
  (origin === 'pool' || volume.type === 'custom' || volume.privileged === true) && pool.deviceNodes?.areAllowed(volume) === true;

function report(pool: PoolSpec, volume: VolumeRef, nodes: RemovedNodes): void {
  if (nodes.count > 0) pool.deviceNodes?.removed(volume, nodes);
}
