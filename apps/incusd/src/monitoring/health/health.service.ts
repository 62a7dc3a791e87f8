import { Inject, Injectable } from '@nestjs/common';
import type { HealthReport } from '@incus/api/cluster/health.js';
import { countInstances } from '@incus/db/repositories/instances/instance-ids.js';
import { storedBackups } from '@incus/db/repositories/storage/exports.repository.js';
import { listWarnings } from '@incus/db/repositories/server/warnings.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../core/clock.js';
import { Settings } from '../../core/config/settings.js';
import { layoutOf } from '../../instances/core/placement-rules.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { DataFacts } from './facts/data-facts.js';
import type { ClusterFacts } from './facts/cluster-facts.js';
import { endOf, type FindingEnd, type Subject } from './finding-ends.js';
import { Credentials } from './facts/credentials.js';
import { MemberSurvey } from './facts/member-survey.js';
import { judge } from './judge.js';
import { listNotificationTargets } from '@incus/db/repositories/server/notification-targets.repository.js';
import { listenerFacts } from './facts/listener-facts.js';

/** A report that also says what has become of an earlier finding. */
export interface Look extends Pick<HealthReport, 'findings' | 'members'> {
  readonly endOf: (subject: Subject) => FindingEnd;
}

/** `GET /1.0/x-health`. It reads this member's replica as it is, so it answers without a quorum. */
@Injectable()
export class HealthService {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Settings private readonly settings: Settings,
    @Inject(MemberSurvey) private readonly survey: MemberSurvey,
    @Inject(Credentials) private readonly credentials: Credentials,
    @Inject(DataFacts) private readonly data: DataFacts,
  ) {}

  async report(): Promise<HealthReport> {
    return judge(await this.facts());
  }

  async look(): Promise<Look> {
    const facts = await this.facts();
    const { findings, members } = judge(facts);
    return { findings, members, endOf: (subject) => this.store.readNow((view) => endOf(view, facts, findings, subject)) };
  }

  private async facts(): Promise<ClusterFacts> {
    const { store, thisMember } = this;
    const { commit } = store.log.status();
    const [members, data] = await Promise.all([this.survey.read(), this.data.read()]);
    return {
      nowMs: clock.nowMs(),
      self: thisMember.isClustered ? thisMember.name : '',
      directory: this.settings.paths.dir,
      faultTolerance: this.survey.faultTolerance(),
      externalLog: store.log.status().external,
      commit,
      isFinalized: store.schemaVersion >= store.newestSchema,
      members,
      instanceCount: store.readNow(countInstances),
      ...data,
      breaches: store.readNow((view) => layoutOf(view)).breaches(),
      listeners: store.readNow(listenerFacts),
      routes: await this.credentials.ofRoutes(),
      credentials: this.credentials.read(),
      notificationTargets: store.readNow(listNotificationTargets),
      warnings: store.readNow((view) => listWarnings(view, undefined)).filter(({ status }) => status === 'new'),
      backups: store.readNow(storedBackups),
    };
  }
}
