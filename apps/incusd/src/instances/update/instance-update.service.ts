import { Inject, Injectable } from '@nestjs/common';
import { refuseOmittedLocks } from '@incus/api/ingress/route-rules.js';
import { EGRESS_KEY } from '@incus/api/instances/egress-config.js';
import { EXIT_STATUS_KEY } from '@incus/api/instances/restart-policy.js';
import type { InstancePut } from '@incus/api/instances/instance.js';
import { isTrue } from '@incus/api/values/go-text.js';
import {
  findInstanceById,
  getInstance,
  type InstanceRecord,
  patchInstanceConfig,
  updateInstance,
} from '@incus/db/repositories/instances/instances.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { AnnouncedEvent, Store, View } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { demandReferences } from '../../core/access/referenced-objects.js';
import { StoreOf } from '../../core/store.port.js';
import { ConfigChecks } from '../admission/config-checks.js';
import { eventOf } from '../core/instance-events.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { isNicAddressesKey } from '../devices/nic/nic-volatile.js';
import { GuestUpdates } from '../guest/guest-updates.js';
import { configChanges, READY_KEY, withCloudInitId, withVolatile } from '../spec/volatile-keys.js';
import { HostPaths } from '../devices/host-paths.js';
import { withRenames } from '../core/renamed-references.js';
import { editedInstance } from './edited-instance.js';
import { instanceById } from './instance-by-id.js';
import { LiveUpdate } from './live-update.service.js';
import { demandFollowers, followersOf, followersWarning } from './stack-followers.js';
import { withOwnRoutes } from '../core/own-routes.js';
import { warnOfSharedRoutes } from '../core/shared-routes.js';
import { Deadlines } from '../core/deadlines.js';
import { warnOfEmptyEgress, warnOfLiftedEgress } from '../core/lifted-egress.js';
import { warnOfIdleSchedule } from '../../storage/snapshots/idle-schedules.js';

function withAllowedRoutes(view: View, given: InstancePut, current: InstanceRecord): InstancePut {
  const put = withOwnRoutes(view, given, current);
  refuseOmittedLocks(put.config, current.config, ['--project', current.project, current.name]);
  return put;
}

/** Changes the configuration of an instance, at the request of a client or after the change of a profile. */
@Injectable()
export class InstanceUpdateService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(LiveUpdate) private readonly live: LiveUpdate,
    @Inject(GuestUpdates) private readonly guests: GuestUpdates,
    @Inject(Deadlines) private readonly deadlines: Deadlines,
  ) {}

  /** Call before the operation is created. @throws Fault for a change that would be refused */
  async check(current: InstanceRecord, put: InstancePut): Promise<void> {
    await HostPaths.during((paths) =>
      this.store.read((view) => editedInstance(view, this.checks, current, withAllowedRoutes(view, put, current), { paths })),
    );
    await this.checks.raw(put, { config: current.expandedConfig, devices: current.expandedDevices });
  }

  /**
   * @param change Computes the new content from the current one, and may refuse (ETag).
   * @param options Incus 6.0 names no requestor in the event of a change that has no operation.
   */
  async update(
    caller: Caller,
    name: string,
    change: (current: InstanceRecord) => InstancePut,
    options: { readonly announce: 'anonymously' | 'by-name' } = { announce: 'by-name' },
  ): Promise<void> {
    const { id } = await this.store.read((view) => getInstance(view, caller.project, name));
    const apply = async (): Promise<void> => {
      const { before, after, given } = await HostPaths.during((paths) =>
        this.store.read((view) => {
          const current = instanceById(view, id);
          const put = withAllowedRoutes(view, change(current), current);
          demandReferences(view, caller, current.project, put, current);
          const edited = editedInstance(view, this.checks, current, put, { paths });
          demandFollowers(view, caller, current, edited);
          return { before: current, after: edited, given: put.config };
        }),
      );
      await this.checks.raw(after, { config: before.expandedConfig, devices: before.expandedDevices });
      const complete = withCloudInitId(before, await this.withDeviceKeys(before, after));
      const event = eventOf(caller, 'instance-updated', before);
      const announced =
        options.announce === 'by-name' ? event : { ...event, lifecycle: eventOf(undefined, 'instance-updated', before).lifecycle };
      const followers = this.store.readNow((view) => followersOf(view, before, complete));
      await this.live.applyAndCommit(before, complete, () => this.storeUpdate(caller, before, complete, announced));
      const ofStack = this.store.readNow((view) => followersWarning(view, before, followers));
      if (ofStack !== undefined) caller.warn?.(ofStack);
      this.store.readNow((view) => warnOfSharedRoutes(view, caller, complete, before.config));
      this.store.readNow((view) => warnOfLiftedEgress(view, caller, before, complete));
      const scheduled = { kind: 'instance', project: before.project, name: before.name, config: complete.expandedConfig } as const;
      this.store.readNow((view) => warnOfIdleSchedule(view, caller, scheduled, before.expandedConfig));
      if (!before.expandedConfig[EGRESS_KEY]) warnOfEmptyEgress(caller, given);
      this.guests.announce(before, complete);
      await this.live.reattach(before, complete);
      await this.live.confirm(before, complete);
      for (const text of this.live.newlyIgnored(before, complete)) caller.warn?.(text);
      const warning = await this.guests.followMemory(before, complete);
      if (warning !== undefined) caller.warn?.(warning);
    };
    await this.runtime.exclusive(id, 'update', apply, { leavesFiles: true });
  }

  /**
   * Applies a changed profile. Must be called while holding the instance's lock.
   * @param before The instance with the old content of the profile.
   */
  async followProfile(before: InstanceRecord): Promise<void> {
    const current = this.store.readNow((view) => findInstanceById(view, before.id));
    if (current === undefined) return;
    const complete = await this.withDeviceKeys(before, current);
    const changes = configChanges(current.config, complete.config);
    if (Object.keys(changes).length > 0) await this.store.transaction(async (tx) => patchInstanceConfig(tx, current.id, changes));
    await this.live.apply({ ...before, name: current.name }, complete);
    await this.live.reattach(before, complete);
    this.guests.announce(before, complete);
    // The change of a profile does not wait for each guest.
    void this.guests.followMemory(before, complete);
  }

  /** Adds the volatile keys that new devices need, and removes those of removed devices. */
  private withDeviceKeys(before: InstanceRecord, after: InstanceRecord): Promise<InstanceRecord> {
    const complete = this.store.readNow((view) => withVolatile(view, after));
    return this.live.withRunKeys(before, complete);
  }

  private async storeUpdate(caller: Caller, before: InstanceRecord, complete: InstanceRecord, event: AnnouncedEvent): Promise<void> {
    let isReady = false;
    const lifetime = this.store.readNow((view) => this.deadlines.afterEdit(view, caller, before, complete.config));
    await this.store.transaction(async (tx) => {
      // The instance may have stopped or reported that it is ready during the update. Those keys keep their new values.
      const now = instanceById(tx, before.id).config;
      const news = Object.entries(now).filter(
        ([key, value]) => (STATE_KEYS.has(key) || isNicAddressesKey(complete.expandedDevices, key)) && value !== before.config[key],
      );
      const content = { ...complete, config: { ...complete.config, ...Object.fromEntries(news) } };
      isReady = isTrue(content.config[READY_KEY]);
      await updateInstance(tx, before.id, effectiveProject(tx, before.project, 'profiles'), withRenames(tx, before, content));
      patchInstanceConfig(tx, before.id, lifetime.changes);
      tx.emit(event);
    });
    this.runtime.setReady(before.id, isReady);
    if (lifetime.warning !== undefined) caller.warn?.(lifetime.warning);
  }
}

/** The guest changes these by stopping or by reporting that it is ready, without waiting for the lock. */
const STATE_KEYS = new Set(['volatile.last_state.power', READY_KEY, EXIT_STATUS_KEY]);
