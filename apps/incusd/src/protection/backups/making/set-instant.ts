import { randomUUID } from 'node:crypto';
import type { SnapshotLabels } from '@incus/drivers/restic/restic-snapshots.js';
import type { SavedSnapshot } from '@incus/drivers/restic/save-files.js';
import { clock } from '../../../core/clock.js';
import { setTags, volumeTags } from '../core/backup-labels.js';
import type { Subject } from '../core/subjects.js';
import type { Member, SetPlan } from './set-plan.js';
import type { Description, SubjectDescriptions } from './subject-descriptions.js';

export interface Stored extends SavedSnapshot {
  readonly member: Member;
  readonly labels: SnapshotLabels;
  readonly time: string;
}

/** One attempt to back up a set: what its members were at its instant, and what is stored of them. */
export class SetInstant {
  readonly stored: Stored[] = [];
  time = '';
  private readonly id = randomUUID();
  private readonly described = new Map<Member, Description>();

  constructor(
    readonly plan: SetPlan,
    private readonly descriptions: SubjectDescriptions,
  ) {}

  get subjects(): Subject[] {
    return this.plan.members.map(({ subject }) => subject);
  }

  /** Call it while holding the locks. @throws Fault `conflict` if a member is gone */
  take(): void {
    const { members, leftOut } = this.plan;
    this.time = clock.timestamp();
    const volumes = members.flatMap(({ disk, series, subject: { pool, name } }) => (disk ? [{ ...disk, pool, name, series }] : []));
    for (const member of members) {
      const { labels, ...rest } = this.descriptions.of(member.subject, member.series);
      const own = member.subject.kind === 'instance' ? volumeTags(volumes, leftOut) : [];
      const tags = [...labels.tags, ...(volumes.length === 0 ? [] : setTags(this.id, this.time)), ...own];
      this.described.set(member, { ...rest, labels: { ...labels, tags } });
    }
  }

  /** Before the instant, as the member is now. */
  of(member: Member): Description {
    return this.described.get(member) ?? this.descriptions.of(member.subject, member.series);
  }

  add(member: Member, saved: SavedSnapshot): void {
    this.stored.push({ ...saved, member, labels: this.of(member).labels, time: this.time });
  }
}
