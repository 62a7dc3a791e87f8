import { Inject, Injectable } from '@nestjs/common';
import { Fault, publicMessageOf } from '@incus/base/fault.js';
import { within } from '@incus/base/within.js';
import { type BackupRepositoryRecord, listBackupRepositories } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../core/clock.js';
import { KEPT_SLICE, SlicedRead } from '../../core/sliced-read.js';
import { StoreOf } from '../../core/store.port.js';
import { knownContents } from './core/repository-contents.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { RepositoryDisks } from './core/repository-disks.js';
import { ResticRunner } from './core/restic-runner.js';
import { type Listing, type Outlook, outlookOf, type RestorePoint } from './server/restore-points.js';
import { RestoreChecks } from './restoring/restore-checks.js';

export type { ObjectOutlook, Outlook, RestorePoint } from './server/restore-points.js';

const DEADLINE_MS = 20_000;

/** To what time each instance, custom volume and bucket can be restored: a dry run of the recovery, with what the repositories have now. */
@Injectable()
export class RestoreOutlook {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ResticRunner) private readonly restics: ResticRunner,
    @Inject(RestoreChecks) private readonly checks: RestoreChecks,
    @Inject(RepositoryDisks) private readonly disks: RepositoryDisks,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** Lists each repository once, which takes half a second of a core. One that fails or is late is reported, and fails nothing. */
  async all(signal: AbortSignal, deadlineMs = DEADLINE_MS): Promise<Outlook> {
    const repositories = this.store.readNow(listBackupRepositories);
    const beganMs = performance.now();
    const first = await Promise.all(repositories.map((repository) => this.list(repository, signal, deadlineMs)));
    // A backup that has ended during the wait for a silent repository would seem to be gone.
    const isOld = performance.now() - beganMs > DEADLINE_MS / 2 && first.some(({ contents }) => contents === undefined);
    const listings = await Promise.all(
      first.map(async (one) => (isOld && one.contents ? this.list(one.repository, signal, deadlineMs) : one)),
    );
    signal.throwIfAborted();
    const outlook = await outlookOf(new SlicedRead(this.store), listings, clock.nowMs());
    return { ...outlook, instances: await this.checked(outlook.instances, listings, signal) };
  }

  private async checked(instances: Outlook['instances'], listings: readonly Listing[], signal: AbortSignal): Promise<Outlook['instances']> {
    const byId = new Map(
      listings.flatMap(({ repository, contents }) =>
        (contents?.usable ?? []).map((backup) => [backup.id, { repository, backup }] as const),
      ),
    );
    const wanted = await new SlicedRead(this.store).collect(
      [...instances],
      (_view, slice) =>
        slice.flatMap(([id, { points }]) => points.flatMap(({ backup = '' }) => byId.get(backup) ?? []).map((found) => ({ id, ...found }))),
      KEPT_SLICE,
    );
    const problems = await this.checks.problemsOf(wanted, signal);
    const judged = (point: RestorePoint): RestorePoint => {
      const problem = problems.get(point.backup ?? '');
      if (problem === undefined) return point;
      return {
        ...point,
        restorableTo: undefined,
        backup: undefined,
        problem: `Its backup would not restore and start unchanged: ${problem}`,
      };
    };
    if (problems.size === 0) return instances;
    return new Map([...instances].map(([id, one]) => [id, { ...one, points: one.points.map(judged) }]));
  }

  private async list(repository: BackupRepositoryRecord, signal: AbortSignal, deadlineMs: number): Promise<Listing> {
    const ended = new AbortController();
    try {
      const listed = this.restics
        .of(repository)
        .then((restic) => knownContents(restic, repository, AbortSignal.any([signal, ended.signal])));
      const contents = await within(deadlineMs, listed);
      if (contents === undefined)
        throw new Fault('unavailable', `Backup repository "${repository.name}" did not answer within ${deadlineMs / 1000} s`);
      await this.disks.remember(repository.url);
      const paths = [...new Set(contents.usable.flatMap(({ path }) => path ?? []))];
      const names = (await within(deadlineMs, this.disks.sharedWith(repository.url, paths))) ?? new Set();
      return { repository, contents, problem: '', sameDisk: { member: this.thisMember.name, names } };
    } catch (error) {
      return { repository, contents: undefined, problem: publicMessageOf(error) };
    } finally {
      ended.abort();
    }
  }
}
