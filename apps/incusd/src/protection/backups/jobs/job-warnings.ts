import { Inject, Injectable } from '@nestjs/common';
import type { WarningEntity } from '@incus/api/server/warning-types.js';
import { findProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { WarningsService } from '../../../core/warnings/warnings.service.js';
import { type JobPlan, shownJob, statusOf } from './job-plans.js';

interface Trouble {
  readonly entity: { readonly type: WarningEntity; readonly id: number };
  readonly project: string;
  readonly message: string;
}

const errorOf = (plan: JobPlan): string => plan.problem || (plan.state?.error ?? '');

export const isTroubled = (plan: JobPlan, nowMs: number): boolean => errorOf(plan) !== '' || statusOf(plan, nowMs) === 'overdue';

/** Keeps a warning open for each scheduled job of this member that has failed or is overdue. */
@Injectable()
export class JobWarnings {
  private reported = new Map<string, Trouble>();

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(WarningsService) private readonly warnings: WarningsService,
  ) {}

  /** @param plans All troubled ones that this member answers for. */
  update(plans: readonly JobPlan[]): void {
    const troubles = new Map<string, Trouble>();
    for (const plan of plans) {
      const error = errorOf(plan);
      const { subject } = plan;
      const type = subject?.kind === 'instance' ? 'instance' : subject?.kind === 'volume' ? 'storageVolume' : 'node';
      const owner = type === 'node' ? undefined : subject;
      const entity = { type, id: owner?.id ?? this.thisMember.id } as const;
      const key = `${type}/${entity.id}`;
      const line = `The ${shownJob(plan)} (repository "${plan.repositoryName}") ${error === '' ? 'is overdue' : `failed: ${error}`}`;
      troubles.set(key, { entity, project: owner?.project ?? '', message: [troubles.get(key)?.message ?? [], line].flat().join('\n') });
    }
    for (const [key, { entity, project, message }] of troubles) {
      if (this.reported.get(key)?.message === message) continue;
      const projectId = this.store.readNow((view) => findProject(view, project))?.id;
      this.warnings.report({ kind: 'backupFailed', message, entity, ...(projectId === undefined ? {} : { projectId }) });
    }
    for (const [key, { entity }] of this.reported)
      if (!troubles.has(key)) this.warnings.resolve({ kind: 'backupFailed', entity, nodeId: this.thisMember.id });
    this.reported = troubles;
  }
}
