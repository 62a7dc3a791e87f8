import { createHash } from 'node:crypto';
import { basename } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import type { Store } from '@incus/db/store/store.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { realpath, stat } from '@incus/drivers/host/lanes/files.js';
import { mountPointsBelow } from '@incus/drivers/host/disks/mount.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { KnownPaths } from '../../../instances/lifecycle/start/known-paths.js';
import type { Subject } from '../core/subjects.js';
import type { Mount } from '../../../projects/stacks/workloads.js';
import type { WorkOrder } from '../core/work-order.js';
import { listContents } from '../core/repository-contents.js';
import { hasLinkBetween, hostMountsOn, isRedirected, isWithin, sourceOf, writersOf } from '../../../projects/stacks/host-mounts.js';
import type { Lack } from './lacks.js';
import type { Member, PlannedPath } from './set-plan.js';

const EXCLUDE = 'or exclude it with source.backup=false';

/** Looks at the host paths of a set, and says what the backup cannot take of them. */
@Injectable()
export class HostMembers {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(KnownPaths) private readonly known: KnownPaths,
  ) {}

  async of(
    subject: Subject,
    paths: readonly PlannedPath[],
    { restic, repository, signal }: WorkOrder,
  ): Promise<{ readonly members: Member[]; readonly lacks: Lack[] }> {
    if (paths.length === 0) return { members: [], lacks: [] };
    const ofMember = this.store.readNow((view) => hostMountsOn(view, this.thisMember.id));
    const earlier = (await listContents(restic, repository, signal)).usable;
    const members: Member[] = [];
    const lacks: Lack[] = [];
    for (const planned of paths) {
      const { path, mounts } = planned;
      const digest = createHash('sha256').update(`${subject.nodeId} ${path}`).digest('hex').slice(0, 8);
      const name = `${basename(path).replace(/\W/g, '').slice(0, 32) || 'path'}-${digest}`;
      const series = `${encodeURIComponent(subject.project)}/${name}@host`;
      const last = earlier.findLast((backup) => backup.series === series);
      const found = await ifPresent(stat(path));
      // A job creates its path when it first runs.
      const holdsNothing = found === undefined ? mounts.length === 0 && last === undefined : found.isSocket() || found.isFIFO();
      if (holdsNothing) continue;
      const reason = (await this.known.whyUnmounted(path)) ?? (await obstacleTo(planned, ofMember));
      if (reason !== undefined) {
        lacks.push({ name: path, reason });
        continue;
      }
      lacks.push(...(await lacksBelow(planned)));
      const host = { path, name, writers: writersOf(path, ofMember).map(({ instance }) => instance), isFile: found?.isFile() === true };
      const parent = host.isFile ? undefined : last;
      members.push({ subject, series, mounts, host, parent: parent?.id, previousAt: parent?.created_at });
    }
    return { members, lacks };
  }
}

async function obstacleTo({ path, exclusions }: PlannedPath, ofMember: readonly Mount[]): Promise<string | undefined> {
  const found = await ifPresent(stat(path));
  if (found === undefined) return `It does not exist. Mount its disk, ${EXCLUDE}`;
  if (!found.isFile() && !found.isDirectory()) return `It is a device. Move its data to a volume, ${EXCLUDE}`;
  if (await isRedirected(path, ofMember))
    return `It leads through a symbolic link that an instance can change. Remove that link, ${EXCLUDE}`;
  // restic enters no other file system.
  const points = (await mountPointsBelow(path)).filter((point) => point !== path);
  const reached = exclusions.find((excluded) => !points.some((point) => isWithin(excluded, point)));
  return reached && `It contains the excluded path ${reached}. Include that one, or move it elsewhere`;
}

/** The file systems and the mounted links in a path. */
async function lacksBelow({ path, mounts, exclusions }: PlannedPath): Promise<Lack[]> {
  const real = await realpath(path);
  const points = (await mountPointsBelow(real)).filter((point) => point !== real && !exclusions.some((one) => isWithin(point, one)));
  const lacks = points.map((name) => ({
    name,
    reason: `It is a file system of its own below ${path}. Mount it elsewhere, or give it a disk with source.backup=false`,
  }));
  for (const name of new Set(mounts.map(({ disk }) => sourceOf(disk))))
    if (await hasLinkBetween(path, name))
      lacks.push({ name, reason: `It is behind a symbolic link. Give its disk the real path, ${EXCLUDE}` });
  return lacks;
}
