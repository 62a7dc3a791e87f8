import { Inject, Injectable } from '@nestjs/common';
import { isApplication } from '@incus/api/instances/oci-config.js';
import { EXIT_STATUS_KEY } from '@incus/api/instances/restart-policy.js';
import { faultFrom } from '@incus/base/fault.js';
import { findInstanceById, type InstanceRecord, patchInstanceConfig } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { StoreOf } from '../../core/store.port.js';
import { EphemeralRemover } from '../core/ephemeral-remover.port.js';
import { eventOf } from '../core/instance-events.js';
import { deviceKeysAfterStop } from '../devices/device-rules.js';
import { attachedVolumes } from '../devices/disk/disk-selectors.js';
import type { EndCause } from '../core/end-cause.js';
import { endContext } from '../ends/end-texts.js';
import { EndedGuests } from '../ends/ended-guests.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { READY_KEY } from '../spec/volatile-keys.js';

/** How the end of a guest is recorded. */
export interface StopRecord extends EndCause {
  /** The lifecycle event: `instance-shutdown` after a clean shutdown. */
  readonly event: 'instance-stopped' | 'instance-shutdown';
  /** `volatile.last_state.power` stays RUNNING, so that the instance is started again later. An ephemeral one is kept. */
  readonly startsAgain?: boolean;
  /** An ephemeral instance is not deleted. */
  readonly keepsEphemeral?: boolean;
  /** The instance is deleted next, so the stop must not fail for its unwritten data. */
  readonly isDoomed?: boolean;
}

/** Cleans up after a guest has ended: the host's resources first, then the database. */
@Injectable()
export class StopRecords {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(EndedGuests) readonly guests: EndedGuests,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @EphemeralRemover private readonly ephemeral: EphemeralRemover,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
  ) {}

  /** Frees what the guest held on the host. The database still says that it runs. */
  async release(instance: InstanceRecord, cause: EndCause): Promise<void> {
    await this.guests.release(instance, cause);
  }

  /** Releases the instance, stores its power state and emits the event. An ephemeral instance is deleted. */
  async record(instance: InstanceRecord, how: StopRecord): Promise<void> {
    const event = eventOf(how.caller, how.event, instance, endContext(await this.guests.release(instance, how)));
    const isOurs = (await this.store.read((view) => findInstanceById(view, instance.id)))?.nodeId === this.thisMember.id;
    if (!isOurs) return;
    // As in Incus, the stop event follows the deletion event.
    const isDeleted = instance.ephemeral && how.startsAgain !== true && how.keepsEphemeral !== true;
    // A move or a shutdown of the host unmounts the volumes, which writes them too.
    const [written] = await Promise.allSettled(
      how.startsAgain === true || how.isDoomed === true || isDeleted ? [] : [this.writeBack(instance)],
    );
    const [removal] = isDeleted
      ? await Promise.allSettled([this.ephemeral.removeAfterStop(instance, { reason: 'ephemeral', caller: how.caller })])
      : [];
    if (removal?.status === 'fulfilled') return this.store.transaction(async (tx) => tx.emit(event));
    const exitStatus = isApplication(instance.config) ? how.exit_status : undefined;
    await this.store.transaction(async (tx) => {
      if (findInstanceById(tx, instance.id)?.nodeId !== this.thisMember.id) return;
      patchInstanceConfig(tx, instance.id, {
        'volatile.last_state.power': how.startsAgain === true ? 'RUNNING' : 'STOPPED',
        [READY_KEY]: 'false',
        [EXIT_STATUS_KEY]: String(exitStatus ?? ''),
        ...deviceKeysAfterStop(instance.expandedDevices),
      });
      this.guests.writeTo(tx, instance.id);
      tx.emit(event);
    });
    // A failed deletion is reported only after the stop has been recorded.
    if (removal !== undefined) throw removal.reason;
    if (written?.status === 'rejected')
      throw faultFrom('The instance is stopped, but its last writes have not reached the storage', written.reason);
  }

  private async writeBack(instance: InstanceRecord): Promise<void> {
    await this.volumes.writeBack(this.specs.volumeOf(instance), attachedVolumes(instance));
  }
}
