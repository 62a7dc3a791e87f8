import { join } from 'node:path';
import { Injectable } from '@nestjs/common';
import { Locks } from '@incus/base/locks.js';
import { change, runStep, tolerating } from '@incus/drivers/host/lanes/steps.js';
import { isPresent, lstat, readdir, readlink, rm } from '@incus/drivers/host/lanes/files.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { Settings } from '../../core/config/settings.js';
import type { InstanceVolume } from './instance-volumes.port.js';

type Linked = Pick<InstanceVolume, 'type' | 'key'>;

/** Links to volumes and directories of snapshots where operators and tools look for instances: `containers/KEY` and so on. */
@Injectable()
export class InstanceLinks {
  /** By the path of the link. */
  private readonly locks = new Locks();

  constructor(@Settings private readonly settings: Settings) {}

  /** At the start of the daemon: a crash can leave a link under its temporary name. Instance names have no dots. */
  async removeHalfMade(): Promise<void> {
    const { containers } = this.settings.paths;
    for (const name of await readdir(containers)) if (name.endsWith('.new')) await rm(join(containers, name), { force: true });
  }

  async link(volume: Linked, target: string): Promise<void> {
    const link = this.pathOf(volume);
    await this.locks.run(link, () => makeLink(link, target));
  }

  /** @param target Removes only a link to this path: the name may belong to a volume in a different pool by now. */
  async unlink(volume: Linked, target?: string): Promise<void> {
    const link = this.pathOf(volume);
    await this.locks.run(link, () => removeLink(link, target));
  }

  /** @param target As for {@link unlink}. */
  async unlinkSnapshots(volume: Linked, target?: string): Promise<void> {
    const link = this.snapshotsPathOf(volume);
    await this.locks.run(link, () => removeLink(link, target));
  }

  /** There is a link exactly when there are snapshots. */
  async followSnapshots(volume: Linked, folder: string): Promise<void> {
    const link = this.snapshotsPathOf(volume);
    await this.locks.run(link, async () => ((await isPresent(folder)) ? makeLink(link, folder) : removeLink(link, undefined)));
  }

  private pathOf(volume: Linked): string {
    const { containers, dir } = this.settings.paths;
    return join(volume.type === 'container' ? containers : join(dir, 'virtual-machines'), volume.key);
  }

  private snapshotsPathOf(volume: Linked): string {
    return join(this.settings.paths.dir, volume.type === 'container' ? 'containers-snapshots' : 'virtual-machines-snapshots', volume.key);
  }
}

async function removeLink(link: string, target: string | undefined): Promise<void> {
  const found = await ifPresent(lstat(link));
  if (found === undefined || (target !== undefined && found.isSymbolicLink() && (await readlink(link)) !== target)) return;
  await rm(link, { force: true });
}

/** Replaces an existing link by a rename, so that the link is never missing. */
async function makeLink(link: string, target: string): Promise<void> {
  const aside = `${link}.new`;
  await runStep(
    change.rm(aside, { force: true }),
    change.symlink(target, aside),
    // Without root (fake drivers), links belong to the user who runs the daemon.
    tolerating('EPERM', change.lchown(aside, 0, 0)),
    change.rename(aside, link),
  );
}
