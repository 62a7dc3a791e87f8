import { Inject, Injectable } from '@nestjs/common';
import { type Fault, faultFrom } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { getInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { Log } from '../../core/log.js';
import { InstanceRelinks } from '../../storage/instance-volumes/instance-relinks.service.js';
import { StoreOf } from '../../core/store.port.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { GuestDiscovery } from '../startup/guest-discovery.js';
import type { Recovered } from './recovered-rows.js';

/** Makes an instance usable on this host after its rows were recovered. */
@Injectable()
export class RecoveredInstances {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRelinks) private readonly relinks: InstanceRelinks,
    @Inject(GuestDiscovery) private readonly guests: GuestDiscovery,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Log private readonly log: Log,
  ) {}

  /** Restores symlinks and quotas, and finds the guest if it still runs. @returns The failures; the rows stay. */
  async bringBack({ found }: Recovered): Promise<Fault[]> {
    const instance: InstanceRecord = this.store.readNow((view) => getInstance(view, found.project, found.name));
    try {
      await this.relinks.relink(this.specs.volumeOf(instance));
      await this.guests.findAgain(instance);
      return [];
    } catch (error) {
      this.log.error({ err: error, instance: found.name, project: found.project }, 'could not recover an instance completely');
      return [faultFrom(`Failed importing instance ${quote(found.name)} in project ${quote(found.project)}`, error)];
    }
  }
}
