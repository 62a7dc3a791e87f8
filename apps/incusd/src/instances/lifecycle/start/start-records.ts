import { Inject, Injectable } from '@nestjs/common';
import { EXIT_STATUS_KEY } from '@incus/api/instances/restart-policy.js';
import { keysOfType } from '@incus/api/instances/instance-config.js';
import { type InstanceRecord, patchInstanceConfig, touchInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { findLastEnd } from '@incus/db/repositories/instances/instance-ends.repository.js';
import { socketIdsOf } from '@incus/db/repositories/instances/socket-ids.repository.js';
import { sharesReplicatedVolume } from '@incus/db/repositories/replication/replication-plans.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../../core/access/caller.js';
import { clock } from '../../../core/clock.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { eventOf } from '../../core/instance-events.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { endContext } from '../../ends/end-texts.js';
import { idmapJson } from '../../id-maps/id-map-json.js';
import { LostDisksService } from '../../guest/lost-disks.service.js';
import { IdMaps, isIsolated } from '../../id-maps/id-maps.js';
import { configChanges, READY_KEY, withSocketId, withVolatile } from '../../spec/volatile-keys.js';
import { InstanceDevices } from '../../devices/instance-devices.js';
import { ownInstance } from '../own-instance.js';
import { APPLICATION_KEY } from '@incus/api/instances/oci-config.js';
import type { PreparedStart } from './host-preparation.js';

const POWER = 'volatile.last_state.power';

export type StartEvent = 'instance-started' | 'instance-restarted';

/** The database writes of a start: the keys that the guest needs before it boots, and its power state afterwards. */
@Injectable()
export class StartRecords {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceDevices) private readonly devices: InstanceDevices,
    @Inject(IdMaps) private readonly idMaps: IdMaps,
    @Inject(LostDisksService) private readonly lostDisks: LostDisksService,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /**
   * Stores the volatile keys that the instance lacks, such as the MAC address of a NIC from a profile. They stay if the start fails.
   * @returns The instance with the host interface names for this start, which only {@link recordStart} stores.
   */
  async completeConfig(id: number): Promise<InstanceRecord> {
    await this.lostDisks.recordEjected(id);
    const current = this.runtime.asRun(await ownInstance(this.store, this.thisMember, id));
    const complete = this.store.readNow((view) => withSocketId(withVolatile(view, current), () => socketIdsOf(view, current.nodeId)));
    const changes = configChanges(current.config, complete.config);
    if (Object.keys(changes).length > 0) await this.store.transaction(async (tx) => patchInstanceConfig(tx, id, changes));
    return this.devices.withRunKeys(await this.withIdRange(complete));
  }

  /** No failover may take a volume from a guest that boots, so one that could lose a volume counts as running before it does. */
  async whileBooting<T>(instance: InstanceRecord, boot: () => Promise<T>): Promise<T> {
    const before = instance.config[POWER] ?? '';
    const isClaimed =
      this.thisMember.isClustered && before !== 'RUNNING' && this.store.readNow((view) => sharesReplicatedVolume(view, instance));
    if (!isClaimed) return boot();
    await this.store.transaction(async (tx) => patchInstanceConfig(tx, instance.id, { [POWER]: 'RUNNING' }));
    return boot().catch(async (error: unknown) => {
      await this.store.transaction(async (tx) => patchInstanceConfig(tx, instance.id, { [POWER]: before }));
      throw error;
    });
  }

  async recordStart(
    caller: Caller | undefined,
    instance: InstanceRecord,
    event: StartEvent,
    hasBooted: boolean,
    { spec, pendingTrigger }: PreparedStart,
  ): Promise<void> {
    const map = idmapJson(this.idMaps.of(instance.type, instance.expandedConfig));
    await this.store.transaction(async (tx) => {
      await touchInstance(tx, instance.id, clock.timestamp());
      const keys = {
        [POWER]: 'RUNNING',
        'volatile.idmap.current': map,
        'volatile.idmap.next': map,
        'volatile.last_state.idmap': '[]',
        'volatile.apply_template': pendingTrigger,
        [EXIT_STATUS_KEY]: '',
        [APPLICATION_KEY]: spec.type === 'container' && spec.init.application !== undefined ? 'true' : '',
        ...(hasBooted ? { 'volatile.apply_nvram': '' } : {}),
        // A restart records no stop, so the ready state is cleared here.
        ...(event === 'instance-restarted' ? { [READY_KEY]: 'false' } : {}),
        ...this.devices.keysAfterStart(instance),
      };
      const typed = keysOfType(instance.type, keys);
      patchInstanceConfig(tx, instance.id, this.runtime.trials.get(instance.id)?.noteStart(typed) ?? typed);
      this.runtime.ends.writeTo(tx, instance.id);
      tx.emit(eventOf(caller, event, instance, event === 'instance-restarted' ? endContext(findLastEnd(tx, instance.id)) : {}));
    });
  }

  /** An isolated container gets a range of IDs that no other instance on this member uses. */
  private async withIdRange(instance: InstanceRecord): Promise<InstanceRecord> {
    const { id, type, config, expandedConfig } = instance;
    if (!isIsolated(type, expandedConfig) && (config['volatile.idmap.base'] ?? '0') === '0') return instance;
    const ids = await this.store.transaction(async (tx) => {
      const own = { 'volatile.idmap.base': String(this.idMaps.baseFor(tx, instance)) };
      const keys = { ...own, 'volatile.idmap.next': idmapJson(this.idMaps.of(type, { ...expandedConfig, ...own })) };
      patchInstanceConfig(tx, id, keys);
      return keys;
    });
    return { ...instance, config: { ...config, ...ids }, expandedConfig: { ...expandedConfig, ...ids } };
  }
}
