import { Inject, Injectable } from '@nestjs/common';
import { tagsOf } from '@incus/api/instances/annotations.js';
import type { EndFacts } from '@incus/api/instances/instance-end.js';
import type { InstanceSummary } from '@incus/api/instances/instance-summary.js';
import { quote } from '@incus/api/values/go-text.js';
import {
  type InstanceSummaryRecord,
  listInstanceSummaries,
  listNamedSummaries,
} from '@incus/db/repositories/instances/instance-summaries.repository.js';
import { listLastEnds } from '@incus/db/repositories/instances/instance-ends.repository.js';
import { listInstanceIds } from '@incus/db/repositories/instances/instances.repository.js';
import { PolledSlices } from '@incus/db/store/remembered.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { sees } from '../../core/access/rights.js';
import { inTurns } from '../../core/sliced-read.js';
import { StoreOf } from '../../core/store.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { isFailure } from '../core/end-cause.js';
import { renderEnd } from '../ends/end-texts.js';
import { HealthMonitor } from '../health-checks/health-monitor.js';
import { ASKED_TOGETHER, RemoteInstances, type RemoteStates, UNANSWERED } from './remote-instances.service.js';

/** How long a table waits for a hung member. Statuses come from its memory. */
const BUDGET_MS = 2_000;

type Health = Pick<InstanceSummary, 'health'>;
const healthOf = ({ health }: Health): Health => (health === undefined ? {} : { health });

const failureOf = (end: EndFacts | undefined): Pick<InstanceSummary, 'failure'> =>
  end !== undefined && isFailure(end) ? { failure: renderEnd(end).summary } : {};

/** `GET /1.0/x-instances`. */
@Injectable()
export class InstanceSummaries {
  private readonly all: PolledSlices<InstanceSummaryRecord>;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(RemoteInstances) private readonly remote: RemoteInstances,
    @Inject(HealthMonitor) private readonly health: HealthMonitor,
  ) {
    this.all = new PolledSlices(store, listInstanceSummaries);
  }

  /** The instances that the caller may view. @param names Empty: all. */
  async records(caller: Caller, names: readonly string[]): Promise<InstanceSummaryRecord[]> {
    const scope = caller.allProjects ? undefined : caller.project;
    const isShown = ({ project, name }: InstanceSummaryRecord): boolean => sees(caller, 'instance', project, name);
    if (names.length > 0) return (await this.store.read((view) => listNamedSummaries(view, scope, names))).filter(isShown);
    const records: InstanceSummaryRecord[] = [];
    for await (const ids of inTurns(await this.store.read((view) => listInstanceIds(view, scope))))
      records.push(...this.store.readNow((view) => this.all.read(view, ids)).filter(isShown));
    return records;
  }

  /** The list is complete before it is sent, because its warnings are headers. @param names Empty: all. */
  async list(caller: Caller, names: readonly string[]): Promise<InstanceSummary[]> {
    const summaries: InstanceSummary[] = [];
    const patience = { timeoutMs: BUDGET_MS, silent: new Set<number>() };
    const unanswered = new Set<string>();
    for await (const records of inTurns(await this.records(caller, names), ASKED_TOGETHER)) {
      const remote = await this.remote.ask(records, false, patience);
      for (const { id, location } of records) if (remote.get(id) === UNANSWERED) unanswered.add(location);
      for await (const slice of inTurns(records)) summaries.push(...this.render(slice, remote));
    }
    for (const member of unanswered)
      caller.warn?.(`Member ${quote(member)} does not answer. Its instances are shown with the status Error`);
    return summaries;
  }

  private render(records: readonly InstanceSummaryRecord[], remote: RemoteStates): InstanceSummary[] {
    const statusOf = (record: InstanceSummaryRecord): string => (remote.get(record.id) ?? this.runtime.status(record)).status;
    const stopped = records.filter((record) => statusOf(record) === 'Stopped').map(({ id }) => id);
    const ends = this.store.readNow((view) => listLastEnds(view, stopped));
    return records.map((record) => ({
      name: record.name,
      project: record.project,
      type: record.type,
      status: statusOf(record),
      ...healthOf(remote.get(record.id) ?? this.health.briefOf(record.id)),
      ...failureOf(ends.get(record.id)),
      location: record.location,
      description: record.description,
      image: record.image,
      ephemeral: record.ephemeral,
      ...(record.stateful && { stateful: true as const }),
      ...(record.tags !== '' && { tags: tagsOf(record.tags) }),
      ...(record.deadline && { expires_at: record.deadline }),
      created_at: record.createdAt,
    }));
  }
}
