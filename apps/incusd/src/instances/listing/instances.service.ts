import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type { Instance, InstanceFull } from '@incus/api/instances/instance.js';
import type { InstanceState } from '@incus/api/instances/instance-state.js';
import { architectureOf } from '@incus/api/values/architecture.js';
import { instanceEtag } from '@incus/api/server/etag-values.js';
import {
  type InstanceSnapshotRecord,
  listInstanceSnapshots,
  snapshotCounts,
  snapshotsByInstance,
} from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { type BackupRecord, instanceBackups } from '@incus/db/repositories/storage/exports.repository.js';
import {
  getInstance,
  type InstanceRecord,
  type InstanceText,
  listInstanceNames,
  listInstances,
  listInstanceTexts,
} from '@incus/db/repositories/instances/instances.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { PolledList } from '@incus/db/store/remembered.js';
import type { Store } from '@incus/db/store/store.js';
import { type Caller, link } from '../../core/access/caller.js';
import { sees } from '../../core/access/rights.js';
import { seesSecretsOf, visibleInstance, visibleSnapshot } from '../../core/access/secret-keys.js';
import { StoreOf } from '../../core/store.port.js';
import { renderBackup } from './backup-render.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { InstanceStateService } from './instance-state.service.js';
import type { RemoteInstance } from '../../core/member/internal-calls.js';
import { RemoteInstances } from './remote-instances.service.js';
import { renderSnapshot } from './snapshot-render.js';

/** How many instances are queried for their state in parallel. */
const STATE_CONCURRENCY = 16;

/** The last-used time that Incus shows for an instance that was never started. */
const NEVER_USED = '1970-01-01T00:00:00Z';

/** Input of an instance's ETag. */
export const etagOf = (instance: InstanceRecord): unknown =>
  instanceEtag({ ...instance, architecture: architectureOf(instance.architecture) }, instance.profileContents);

/** Reading instances: one, all, with or without live state. */
@Injectable()
export class InstancesService {
  private readonly texts: PolledList<readonly TextBesideStatus[]>;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(InstanceStateService) private readonly states: InstanceStateService,
    @Inject(RemoteInstances) private readonly remote: RemoteInstances,
  ) {
    this.texts = new PolledList(store, (view, scope) => listInstanceTexts(view, scope).map(textBesideStatus));
  }

  async urls(caller: Caller): Promise<string[]> {
    const scope = this.scope(caller);
    const names = await this.store.read((view) => listInstanceNames(view, scope));
    return names
      .filter(({ project, name }) => sees(caller, 'instance', project, name))
      .map(({ project, name }) => link(project, 'instances', name));
  }

  async records(caller: Caller): Promise<InstanceRecord[]> {
    const scope = this.scope(caller);
    const records = await this.store.read((view) => listInstances(view, scope));
    return records.filter((record) => sees(caller, 'instance', record.project, record.name));
  }

  /** @throws Fault `not-found` for a project that does not exist: a change of nothing would look like success. */
  async recordsToChange(caller: Caller): Promise<InstanceRecord[]> {
    if (!caller.allProjects) await this.store.read((view) => getProject(view, caller.project));
    return this.records(caller);
  }

  async list(caller: Caller): Promise<Instance[]> {
    const records = await this.records(caller);
    const remote = await this.remote.ask(records, false);
    return records.map((record) => this.render(visibleInstance(caller, record), remote.get(record.id)));
  }

  /** The same as {@link list}, as JSON text. */
  async listText(caller: Caller): Promise<string> {
    const scope = this.scope(caller);
    const all = await this.store.read((view) => this.texts.read(view, scope));
    const shown = all.filter(({ project, name }) => sees(caller, 'instance', project, name));
    if (!shown.every((instance) => seesSecretsOf(caller, instance))) return JSON.stringify(await this.list(caller));
    const remote = await this.remote.ask(shown, false);
    const text = (instance: TextBesideStatus): string => {
      const { status, code } = remote.get(instance.id) ?? this.runtime.status(instance);
      return `${instance.before}"status":"${status}","status_code":${code}${instance.after}`;
    };
    return `[${shown.map(text).join(',')}]`;
  }

  async listFull(caller: Caller): Promise<InstanceFull[]> {
    const scope = this.scope(caller);
    const [records, snapshots, backups] = await this.store.read((view) => [
      listInstances(view, scope),
      snapshotsByInstance(view, scope),
      instanceBackups.byOwner(view),
    ]);
    return this.withStates(caller, records, (record, remote) =>
      this.fullOf(caller, record, snapshots.get(record.id) ?? [], backups.get(record.id) ?? [], remote),
    );
  }

  /** What a table needs. Its size does not grow with the snapshots. */
  async listWithCounts(caller: Caller): Promise<InstanceFull[]> {
    const scope = this.scope(caller);
    const [records, counts] = await this.store.read((view) => [listInstances(view, scope), snapshotCounts(view, scope)]);
    return this.withStates(caller, records, async (record, remote) => ({
      ...(await this.fullOf(caller, record, [], [], remote)),
      backups: null,
      snapshots: null,
      x_snapshot_count: counts.get(record.id) ?? 0,
    }));
  }

  private async withStates(
    caller: Caller,
    all: readonly InstanceRecord[],
    render: (record: InstanceRecord, remote: RemoteInstance | undefined) => Promise<InstanceFull>,
  ): Promise<InstanceFull[]> {
    const records = all.filter((record) => sees(caller, 'instance', record.project, record.name));
    const remote = await this.remote.ask(records, true);
    const full = new Array<InstanceFull>(records.length);
    const entries = records.entries();
    const worker = async (): Promise<void> => {
      for (const [index, record] of entries) full[index] = await render(record, remote.get(record.id));
    };
    await Promise.all(Array.from({ length: STATE_CONCURRENCY }, worker));
    return full;
  }

  async record(caller: Pick<Caller, 'project'>, name: string): Promise<InstanceRecord> {
    if (name.includes('/')) throw invalid('Invalid instance name');
    return this.store.read((view) => getInstance(view, caller.project, name));
  }

  /** One instance. That of an offline member has the status Error. */
  async shown(caller: Caller, record: InstanceRecord, isFull: boolean): Promise<Instance | InstanceFull> {
    const remote = (await this.remote.ask([record], isFull)).get(record.id);
    return isFull ? this.full(caller, record, remote) : this.render(visibleInstance(caller, record), remote);
  }

  private async full(caller: Caller, record: InstanceRecord, remote: RemoteInstance | undefined): Promise<InstanceFull> {
    const [snapshots, backups] = await this.store.read((view) => [
      listInstanceSnapshots(view, record.id),
      instanceBackups.list(view, record.id),
    ]);
    return this.fullOf(caller, record, snapshots, backups, remote);
  }

  /** As in Incus, snapshot sizes are left out: a pool query for each would make lists slow. */
  private async fullOf(
    caller: Caller,
    record: InstanceRecord,
    snapshots: readonly InstanceSnapshotRecord[],
    backups: readonly BackupRecord[],
    remote?: RemoteInstance,
  ): Promise<InstanceFull> {
    const visible = visibleInstance(caller, record);
    return {
      ...this.render(visible, remote),
      backups: backups.map(renderBackup),
      // Incus has null for an instance whose member does not answer.
      state: remote === undefined ? await this.stateOf(record) : (remote.state as InstanceState),
      snapshots: snapshots.map((snapshot) => renderSnapshot(visible, visibleSnapshot(caller, record, snapshot), undefined)),
    };
  }

  /** An instance as the API shows it, with the field order of Incus. @param remote The state that another member reported for it. */
  render(record: InstanceRecord, remote?: RemoteInstance): Instance {
    const { status, code } = remote ?? this.runtime.status(record);
    return {
      architecture: architectureOf(record.architecture),
      config: record.config,
      devices: record.devices,
      ephemeral: record.ephemeral,
      profiles: [...record.profiles],
      stateful: record.stateful,
      description: record.description,
      created_at: record.createdAt,
      expanded_config: record.expandedConfig,
      expanded_devices: record.expandedDevices,
      name: record.name,
      status,
      status_code: code,
      last_used_at: record.lastUsedAt ?? NEVER_USED,
      location: record.location,
      type: record.type,
      project: record.project,
    };
  }

  private stateOf(record: InstanceRecord): Promise<InstanceState> {
    return this.states.state(record);
  }

  /** As in Incus, a project that does not exist has no instances. */
  private readonly scope = (caller: Caller): string | undefined => (caller.allProjects ? undefined : caller.project);
}

/** The JSON text of {@link InstancesService.render} without the status, which is not in the database. */
interface TextBesideStatus extends Pick<InstanceText['row'], 'id' | 'project' | 'name' | 'nodeId'> {
  readonly before: string;
  readonly after: string;
}

function textBesideStatus(instance: InstanceText): TextBesideStatus {
  const { row } = instance;
  const { id, project, name, nodeId } = row;
  const text = JSON.stringify;
  return {
    id,
    project,
    name,
    nodeId,
    before:
      `{"architecture":"${architectureOf(row.architecture)}","config":${row.config},"devices":${instance.devices},` +
      `"ephemeral":${row.ephemeral === 1},"profiles":${instance.profiles},"stateful":${row.stateful === 1},` +
      `"description":${text(row.description)},"created_at":${text(row.createdAt)},"expanded_config":${instance.expandedConfig},` +
      `"expanded_devices":${instance.expandedDevices},"name":${text(row.name)},`,
    after:
      `,"last_used_at":${text(row.lastUsedAt ?? NEVER_USED)},"location":${text(row.location)},"type":"${instance.type}",` +
      `"project":${text(project)}}`,
  };
}
