import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import type { EgressEntry } from '@incus/api/instances/egress.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { readRecord, writeRecord } from '@incus/drivers/host/files/record-file.js';
import { rm } from '@incus/drivers/host/lanes/files.js';
import type { EgressGuest } from '@incus/drivers/network/config/egress-spec.js';
import type { GuestObserver } from '@incus/drivers/network/egress/egress-gateway.js';
import { clock } from '../../core/clock.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { OwnGateway } from './own-gateway.js';

const SAVED_MAX = 1_000;

/** Saves the refusals of a NIC beside its instance's logs when it leaves the gateway. They stay until the next start. */
@Injectable()
export class RefusalRecords implements GuestObserver {
  constructor(
    @Settings private readonly settings: Settings,
    @Inject(OwnGateway) private readonly gateway: OwnGateway,
    @Log private readonly log: Log,
  ) {
    gateway.driver.observer = this;
  }

  async of(instanceKey: string): Promise<EgressEntry[]> {
    const { driver } = this.gateway;
    const guests = await driver.guestsOf(instanceKey);
    if (guests.length === 0) return this.saved(instanceKey);
    return (await Promise.all(guests.map((guest) => driver.refusals(guest, clock.nowMs())))).flat();
  }

  async beforeFirstNic(instanceKey: string): Promise<void> {
    await rm(this.fileOf(instanceKey), { force: true }).catch((err: unknown) =>
      this.log.warn({ err, instance: instanceKey }, 'could not remove the saved egress refusals of an instance'),
    );
  }

  async beforeDetach(guest: EgressGuest): Promise<void> {
    const { instanceKey } = guest;
    try {
      const refused = [...(await this.gateway.driver.refusals(guest, clock.nowMs())), ...(await this.saved(instanceKey))];
      if (refused.length > 0) await ifPresent(writeRecord(this.fileOf(instanceKey), refused.slice(0, SAVED_MAX)));
    } catch (err) {
      this.log.warn({ err, instance: instanceKey }, 'could not save the egress refusals of an instance');
    }
  }

  private async saved(instanceKey: string): Promise<EgressEntry[]> {
    return (await readRecord<EgressEntry[]>(this.fileOf(instanceKey))) ?? [];
  }

  private fileOf(instanceKey: string): string {
    return join(this.settings.paths.logs, instanceKey, 'egress.json');
  }
}
