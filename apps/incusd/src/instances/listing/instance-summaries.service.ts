import { Inject, Injectable } from '@nestjs/common';
import { tagsOf } from '@incus/api/instances/annotations.js';
import type { InstanceSummary } from '@incus/api/instances/instance-summary.js';
import { quote } from '@incus/api/values/go-text.js';
import { type InstanceSummaryRecord, listInstanceSummaries } from '@incus/db/repositories/instances/instance-summaries.repository.js';
import { PolledList } from '@incus/db/store/remembered.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { sees } from '../../core/access/rights.js';
import { StoreOf } from '../../core/store.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { HealthMonitor } from '../health-checks/health-monitor.js';
import { RemoteInstances, UNANSWERED } from './remote-instances.service.js';

/** How long a table waits for a hung member. Statuses come from its memory. */
const BUDGET_MS = 2_000;

type Health = Pick<InstanceSummary, 'health'>;
const healthOf = ({ health }: Health): Health => (health === undefined ? {} : { health });

/** `GET /1.0/x-instances`. */
@Injectable()
export class InstanceSummaries {
  private readonly all: PolledList<readonly InstanceSummaryRecord[]>;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(RemoteInstances) private readonly remote: RemoteInstances,
    @Inject(HealthMonitor) private readonly health: HealthMonitor,
  ) {
    this.all = new PolledList(store, listInstanceSummaries);
  }

  /** The instances that the caller may view. @param names Empty: all. */
  async records(caller: Caller, names: readonly string[]): Promise<InstanceSummaryRecord[]> {
    const scope = caller.allProjects ? undefined : caller.project;
    const found = await this.store.read((view) =>
      names.length === 0 ? this.all.read(view, scope) : listInstanceSummaries(view, scope, names),
    );
    return found.filter(({ project, name }) => sees(caller, 'instance', project, name));
  }

  /** @param names Empty: all. */
  async list(caller: Caller, names: readonly string[]): Promise<InstanceSummary[]> {
    const records = await this.records(caller, names);
    const remote = await this.remote.ask(records, false, BUDGET_MS);
    const silent = new Set(records.filter(({ id }) => remote.get(id) === UNANSWERED).map(({ location }) => location));
    for (const member of silent) caller.warn?.(`Member ${quote(member)} does not answer. Its instances are shown with the status Error`);
    return records.map((record) => ({
      name: record.name,
      project: record.project,
      type: record.type,
      status: (remote.get(record.id) ?? this.runtime.status(record)).status,
      ...healthOf(remote.get(record.id) ?? this.health.briefOf(record.id)),
      location: record.location,
      description: record.description,
      image: record.image,
      ephemeral: record.ephemeral,
      ...(record.stateful && { stateful: true as const }),
      ...(record.tags !== '' && { tags: tagsOf(record.tags) }),
      created_at: record.createdAt,
    }));
  }
}
