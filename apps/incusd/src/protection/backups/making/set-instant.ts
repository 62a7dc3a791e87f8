import { randomUUID } from 'node:crypto';
import type { SavedArchive } from '@incus/drivers/restic/deep-files.js';
import type { SnapshotLabels } from '@incus/drivers/restic/restic-snapshots.js';
import type { SavedSnapshot } from '@incus/drivers/restic/save-files.js';
import { clock } from '../../../core/clock.js';
import { setTags, stackTag, volumeTags } from '../core/backup-labels.js';
import { JOB_DEVICE } from '../core/set-members.js';
import type { Subject } from '../core/subjects.js';
import type { Member, SetPlan } from './set-plan.js';
import type { Description, SubjectDescriptions } from './subject-descriptions.js';

export interface Stored extends SavedSnapshot {
  readonly member: Member;
  readonly labels: SnapshotLabels;
  readonly time: string;
  /** The snapshot with its files whose paths are too long for restic. */
  readonly archive?: string | undefined;
}

/** One attempt to back up a set: what its members were at its instant, and what is stored of them. */
export class SetInstant {
  readonly stored: Stored[] = [];
  time = '';
  private readonly id = randomUUID();
  private readonly described = new Map<Member, Description>();

  /** @param main For a further service of a stack: the attempt that has stored the data. */
  constructor(
    readonly plan: SetPlan,
    private readonly descriptions: SubjectDescriptions,
    private readonly main?: SetInstant,
  ) {}

  get subjects(): Subject[] {
    return this.plan.members.map(({ subject }) => subject);
  }

  /** Call it while holding the locks. @throws Fault `conflict` if a member is gone */
  take(): void {
    const { id, plan } = this.main ?? this;
    this.time = this.main?.time ?? clock.timestamp();
    const common = plan.members.length > 1 || plan.stack !== undefined ? setTags(id, this.time) : [];
    for (const member of this.plan.members) {
      const { labels, index, ...rest } = this.descriptions.ofMember(member);
      const isInstance = member.subject.kind === 'instance' && member.host === undefined;
      const tags = [...labels.tags, ...common, ...(isInstance ? instanceTags(plan, member.subject.id) : [])];
      const definition = isInstance ? (plan.stack?.definition ?? '') : '';
      this.described.set(member, { ...rest, index: index + definition, labels: { ...labels, tags } });
    }
  }

  /** Before the instant, as the member is now. */
  of(member: Member): Description {
    return this.described.get(member) ?? this.descriptions.ofMember(member);
  }

  add(member: Member, saved: SavedSnapshot): void {
    this.stored.push({ ...saved, member, labels: this.of(member).labels, time: this.time });
  }

  addArchive(stored: Stored, { id, problem }: SavedArchive): void {
    const omission = problem === '' ? '' : `${stored.omission} (${problem})`;
    this.stored[this.stored.indexOf(stored)] = { ...stored, archive: id, omission };
  }
}

/** The disk of a different service is named `SERVICE.DEVICE`. */
function instanceTags({ members, leftOut, stack }: SetPlan, instanceId: number): string[] {
  const volumes = members.flatMap(({ mounts, host, series, subject: { kind, pool, name } }) => {
    if (kind === 'instance' && host === undefined) return [];
    const own = mounts.filter(({ instance }) => instance.id === instanceId);
    const mount = own.find(({ isDependent }) => isDependent) ?? own[0] ?? mounts[0];
    const prefix = own.length > 0 ? '' : `${mount?.instance.name}.`;
    const device = mount === undefined ? JOB_DEVICE + (host?.name ?? name) : prefix + mount.device;
    const part = { device, dependent: own.length > 0 && mount?.isDependent === true, pool, name, series };
    return [host === undefined ? part : { ...part, name: host.name, path: host.path, file: host.isFile }];
  });
  const series = members.at(-1)?.series ?? '';
  const tags = volumeTags(volumes, leftOut);
  if (stack === undefined) return tags;
  return [...tags, stackTag({ name: stack.name, series, services: [...stack.services], ...(stack.isByStack && { by_stack: true }) })];
}
