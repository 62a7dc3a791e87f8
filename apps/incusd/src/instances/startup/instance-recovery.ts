import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import type { NotedIntent } from '@incus/db/local/local-store.js';
import { type InstanceRecord, listInstancesOfMember, patchInstanceConfig } from '@incus/db/repositories/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { Settings } from '../../config/settings.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import { StoreOf } from '../../store.port.js';
import { IntentLog } from '../../volumes/intent-log.js';
import { MoveSettlement } from '../intents/move-settlement.js';
import { isOfInstance, SnapshotRecovery } from '../intents/snapshot-recovery.js';
import { READY_KEY } from '../spec/volatile-keys.js';
import { DeviceMonitor } from '../update/device-monitor.js';
import { DriverReports } from './driver-reports.js';
import { GuestDiscovery } from './guest-discovery.js';

/** At the start of the daemon: finishes or undoes what a crash interrupted, and finds the guests that still run. */
@Injectable()
export class InstanceRecovery {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(DriverReports) private readonly drivers: DriverReports,
    @Inject(GuestDiscovery) private readonly guests: GuestDiscovery,
    @Inject(IntentLog) private readonly intents: IntentLog,
    @Inject(SnapshotRecovery) private readonly interrupted: SnapshotRecovery,
    @Inject(MoveSettlement) private readonly moves: MoveSettlement,
    @Inject(DeviceMonitor) private readonly devices: DeviceMonitor,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Settings private readonly settings: Settings,
  ) {}

  async start(): Promise<void> {
    await this.drivers.open();
    // A symlink is created as NAME.new and then renamed, so a crash can leave it behind. Instance names have no dots.
    for (const name of await readdir(this.settings.paths.containers)) {
      if (name.endsWith('.new')) await rm(join(this.settings.paths.containers, name), { force: true });
    }
    // Guests that were frozen for a copy can be resumed only after the running ones have been found.
    const isMove = (noted: NotedIntent): boolean => noted.kind === 'departure' || noted.kind === 'arrival';
    const wasFrozen = (noted: NotedIntent): boolean => noted.kind === 'freeze';
    await this.intents.recover(
      (noted) => isOfInstance(noted) && !wasFrozen(noted) && !isMove(noted),
      (noted) => this.interrupted.settle(noted),
    );
    await this.guests.findAtStartup(this.own());
    await this.forgetReadiness();
    await this.intents.recover(wasFrozen, (noted) => this.interrupted.thaw(noted));
    this.devices.start();
    this.moves.start();
  }

  async stop(): Promise<void> {
    this.moves.stop();
    this.guests.stop();
    this.devices.stop();
    await this.drivers.close();
  }

  /** The database was replaced by one in which this member's instances have different IDs. */
  followDatabase(): Promise<void> {
    return this.guests.findAllAgain(this.own());
  }

  /** An instance may have changed its readiness while the daemon was away, and a stopped one has none. */
  private async forgetReadiness(): Promise<void> {
    const unsure = this.own().filter(({ config }) => config[READY_KEY] !== undefined);
    if (unsure.length === 0) return;
    await this.store.transaction(async (tx) => {
      for (const { id } of unsure) patchInstanceConfig(tx, id, { [READY_KEY]: '' });
    });
  }

  private own(): InstanceRecord[] {
    return this.store.readNow((view) => listInstancesOfMember(view, this.thisMember.id));
  }
}
