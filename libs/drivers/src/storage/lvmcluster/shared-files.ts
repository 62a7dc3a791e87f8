import { createHash } from 'node:crypto';
import { basename, join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { mountPointsBelow } from '../../host/disks/mount.js';
import { makePlace } from '../block/mounted-places.js';
import { STAGING } from '../layout/volume-layout.js';
import { deviceOf, groupOf, lvm, ownerOf, volumeNameOf } from '../lvm/logical-volumes.js';
import { EXTENT_BYTES, LvmTrees } from '../lvm/lvm-trees.js';
import { run, runOk } from '../programs/programs.js';
import { isPresent, readdir, rm, writeFile } from '../../host/lanes/files.js';
import { lock, sharedCreationOptions, unlock } from './volume-locks.js';

/** A file that proves that a directory holds a borrowed copy. */
const COPY_MARK = '.borrowed';

/** Whether a staged path is that of {@link SharedFiles.lendCopy}. */
export const isParcel = (path: string): boolean => basename(path).startsWith('loan-');

/** Logical volumes of a shared group that hold a file system. */
export class SharedFiles extends LvmTrees {
  /** VMs whose parcel remains if their migration has failed early. */
  private readonly lent = new Set<string>();

  /** The target of a live migration cannot mount a VM's files yet. It gets them as an archive in a logical volume of its own. */
  async lendCopy(path: string): Promise<void> {
    const parcel = this.parcelOf(path);
    if (await this.exists(parcel)) await this.removeParcel(parcel);
    this.lent.add(path);
    const extents = Math.ceil(Number.parseInt(await runOk(['du', '--summarize', '--bytes', '--', path]), 10) / EXTENT_BYTES) + 2;
    const name = volumeNameOf(this.pool, parcel);
    const options = ['--yes', '--size', `${extents * EXTENT_BYTES}b`, '--addtag', ownerOf(this.pool), ...this.creationOptions()];
    await lvm('lvcreate', '--name', name, ...options, groupOf(this.pool));
    try {
      const device = deviceOf(this.pool, parcel);
      const { exitCode, stderr } = await run(['tar', '--create', '--numeric-owner', '--file', device, '--directory', path, '.'], {
        confinement: { user: 'root', capabilities: ['dac_read_search'], reads: [path], writes: [device] },
      });
      // 1: a file changed, which is the NVRAM. QEMU sends that with the memory.
      if (exitCode > 1) throw new Fault('internal', `Failed to copy the files of the VM: ${stderr.trim()}`);
      await runOk(['sync', '--', device]);
      await unlock(this.pool, [name]);
    } catch (error) {
      await this.removeParcel(parcel);
      throw error;
    }
  }

  /** Unpacks what {@link lendCopy} wrote. The VM keeps these files open, so they stay below the volume's later mount. */
  async borrowCopy(path: string): Promise<void> {
    const parcel = this.parcelOf(path);
    await lock(this.pool, [volumeNameOf(this.pool, parcel)], 'exclusive');
    try {
      await makePlace(path);
      await writeFile(join(path, COPY_MARK), '');
      const device = deviceOf(this.pool, parcel);
      await runOk(['tar', '--extract', '--numeric-owner', '--file', device, '--directory', path], {
        confinement: { user: 'root', capabilities: ['chown', 'dac_override', 'fowner', 'fsetid'], reads: [device], writes: [path] },
      });
    } finally {
      await this.removeParcel(parcel);
    }
  }

  /** Empties a directory that {@link borrowCopy} has filled, unless the volume is mounted on it. */
  async removeCopy(path: string): Promise<void> {
    if ((await mountPointsBelow(path)).length > 0 || !(await isPresent(join(path, COPY_MARK)))) return;
    for (const name of await readdir(path)) if (name !== COPY_MARK) await rm(join(path, name), { recursive: true });
    await rm(join(path, COPY_MARK));
  }

  protected override async hide(path: string): Promise<void> {
    if (this.lent.delete(path) && (await this.exists(this.parcelOf(path)))) await this.removeParcel(this.parcelOf(path));
    await super.hide(path);
    await this.removeCopy(path);
  }

  protected override creationOptions(): string[] {
    return sharedCreationOptions(this.pool);
  }

  private parcelOf(path: string): string {
    return join(this.pool.path, STAGING, `loan-${createHash('sha256').update(basename(path)).digest('hex').slice(0, 16)}`);
  }

  private async removeParcel(parcel: string): Promise<void> {
    await lvm('lvremove', '--force', this.nameOf(parcel));
  }
}
