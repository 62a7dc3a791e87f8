import { backedUpInPools, hasBackupJob } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { dependentsOf } from '@incus/db/repositories/storage/dependent-volumes.js';
import type { Store, View } from '@incus/db/store/store.js';
import { clock } from '../../../core/clock.js';
import type { ClusterInstances } from '../../../core/member/own-instances/cluster-instances.js';
import { DerivedFacts } from '../../../core/member/own-instances/derived-facts.js';
import { KEPT_SLICE, SlicedRead } from '../../../core/sliced-read.js';
import { instancesOfSet } from '../../../protection/backups/core/set-members.js';
import { instanceSubject, subjectsOf, volumeSubject } from '../../../protection/backups/core/subjects.js';
import { plansOfRepositories, plansOfSubjects } from '../../../protection/backups/jobs/job-plans.js';
import { isRecovering } from '@incus/db/repositories/backups/backup-recovery.repository.js';
import { type BackupFacts, isReported, jobAt, type KeptJob, keptJobsOf, repositoriesOf, type ScheduledJob } from './backup-facts.js';
import { verdictAt } from './verdicts.js';

interface OfInstance {
  readonly id: number;
  /** Also those of its dependent volumes. */
  readonly jobs: readonly KeptJob[];
  readonly dependentIds: readonly number[];
}

function ofInstance(view: View, instance: InstanceRecord): OfInstance | undefined {
  const { id, expandedConfig } = instance;
  if (!expandedConfig['backups.schedule'] && !expandedConfig['backups.drill.schedule'] && !hasBackupJob(view, id)) return undefined;
  const dependents = dependentsOf(view, instance).map(({ volume }) => volumeSubject(view, volume));
  const plans = plansOfSubjects(view, [...instancesOfSet(view, instance).map(instanceSubject), ...dependents]).filter(
    (plan) => isReported(plan) && (plan.subject?.kind !== 'instance' || plan.subject.id === id),
  );
  return {
    id,
    jobs: keptJobsOf(view, plans),
    dependentIds: dependents.map((volume) => volume.id),
  };
}

const isOnTime = ({ isOverdue }: ScheduledJob): boolean => !isOverdue;

/** The backup jobs of the cluster. Those of instances are kept, and the others are read each time. */
export class KeptBackupFacts {
  private readonly kept: DerivedFacts<OfInstance>;

  constructor(
    private readonly store: Store,
    instances: ClusterInstances,
  ) {
    this.kept = new DerivedFacts(instances, 'backup jobs', ofInstance);
  }

  async read(): Promise<BackupFacts> {
    const instances = [...(await this.kept.read()).values()].sort((a, b) => a.id - b.id);
    const read = new SlicedRead(this.store);
    const nowMs = clock.nowMs();
    const judged = (jobs: readonly KeptJob[]): ScheduledJob[] => jobs.map((job) => verdictAt(job, nowMs, jobAt, isOnTime));
    const dependents = new Set<number>();
    const visit = (instance: OfInstance): ScheduledJob[] => {
      for (const id of instance.dependentIds) dependents.add(id);
      return judged(instance.jobs);
    };
    const ofInstances = await read.collect(instances, (_view, slice) => slice.flatMap(visit), KEPT_SLICE);
    const { volumes, buckets } = read.now(backedUpInPools);
    const ofObjects = (view: View, ids: Parameters<typeof subjectsOf>[1]): KeptJob[] =>
      keptJobsOf(view, plansOfSubjects(view, subjectsOf(view, ids)));
    const others = volumes.filter((id) => !dependents.has(id));
    return {
      jobs: ofInstances.concat(
        await read.collect(others, (view, slice) => judged(ofObjects(view, { volumes: slice }))),
        await read.collect(buckets, (view, slice) => judged(ofObjects(view, { buckets: slice }))),
        read.now((view) => judged(keptJobsOf(view, plansOfRepositories(view)))),
      ),
      repositories: read.now(repositoriesOf),
      isRecovering: read.now(isRecovering),
    };
  }
}
