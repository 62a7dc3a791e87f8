import { join } from 'node:path';
import { Injectable } from '@nestjs/common';
import { lchownSync, lstatSync, readdirSync, readlinkSync, renameSync, rmSync, symlinkSync } from '@incus/drivers/host/lanes/blocking.js';
import { Settings } from '../../config/settings.js';
import type { InstanceVolume } from './instance-volumes.port.js';

type Linked = Pick<InstanceVolume, 'type' | 'key'>;

/**
 * Links to volumes and directories of snapshots where operators and tools look for instances: `containers/KEY` and so on.
 * They are created and removed synchronously, which is faster than the thread pool.
 */
@Injectable()
export class InstanceLinks {
  constructor(@Settings private readonly settings: Settings) {}

  /** At the start of the daemon: a crash can leave a link under its temporary name. Instance names have no dots. */
  removeHalfMade(): void {
    const { containers } = this.settings.paths;
    for (const name of readdirSync(containers)) if (name.endsWith('.new')) rmSync(join(containers, name), { force: true });
  }

  link(volume: Linked, target: string): void {
    makeLink(this.pathOf(volume), target);
  }

  /** @param target Removes only a link to this path: the name may belong to a volume in a different pool by now. */
  unlink(volume: Linked, target?: string): void {
    removeLink(this.pathOf(volume), target);
  }

  linkSnapshots(volume: Linked, target: string): void {
    makeLink(this.snapshotsPathOf(volume), target);
  }

  /** @param target As for {@link unlink}. */
  unlinkSnapshots(volume: Linked, target?: string): void {
    removeLink(this.snapshotsPathOf(volume), target);
  }

  /** There is a link exactly when there are snapshots. */
  followSnapshots(volume: Linked, folder: string): void {
    if (lstatSync(folder, { throwIfNoEntry: false }) === undefined) this.unlinkSnapshots(volume);
    else this.linkSnapshots(volume, folder);
  }

  private pathOf(volume: Linked): string {
    const { containers, dir } = this.settings.paths;
    return join(volume.type === 'container' ? containers : join(dir, 'virtual-machines'), volume.key);
  }

  private snapshotsPathOf(volume: Linked): string {
    return join(this.settings.paths.dir, volume.type === 'container' ? 'containers-snapshots' : 'virtual-machines-snapshots', volume.key);
  }
}

function removeLink(link: string, target: string | undefined): void {
  const isLink = lstatSync(link, { throwIfNoEntry: false })?.isSymbolicLink() === true;
  if (target !== undefined && isLink && readlinkSync(link) !== target) return;
  rmSync(link, { force: true });
}

/** Replaces an existing link by a rename, so that the link is never missing. */
function makeLink(link: string, target: string): void {
  const aside = `${link}.new`;
  rmSync(aside, { force: true });
  symlinkSync(target, aside);
  giveToRoot(aside);
  renameSync(aside, link);
}

/** Without root (fake drivers), links belong to the user who runs the daemon. */
function giveToRoot(link: string): void {
  try {
    lchownSync(link, 0, 0);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EPERM') throw error;
  }
}
