import { Inject, Injectable } from '@nestjs/common';
import { isTrueOrEmpty, quote } from '@incus/api/values/go-text.js';
import { instanceKey } from '../../core/access/qualified-names.js';
import { publicMessageOf } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { applicationFilesOf } from '@incus/drivers/instance/lxc/application-files.js';
import { lacksFirstLease } from '@incus/drivers/instance/lxc/first-lease.js';
import { withoutForwards } from '@incus/drivers/network/other-firewalls/flow.js';
import { capabilitiesOf } from '@incus/drivers/network/registry.js';
import type { Caller } from '../../core/access/caller.js';
import { Settings } from '../../core/config/settings.js';
import { reservationOf } from '../../networks/core/network-nics.js';
import { type NetworkDrivers, NetworkDriversOf } from '../../networks/network-drivers.port.js';
import { FirewallsReconciler } from '../../networks/reconcile/firewalls.reconciler.js';
import { NetworkNeeds } from '../../networks/reconcile/network-needs.js';
import { StoreOf } from '../../core/store.port.js';
import type { Nic } from './instance-flows.js';
import { InstanceNeeds } from './instance-needs.js';

/** Tells the caller who has started an instance why its network will not work. The start has succeeded, so these are warnings. */
@Injectable()
export class NetworkOutlook {
  constructor(
    @Settings private readonly settings: Settings,
    @StoreOf private readonly store: Store,
    @NetworkDriversOf private readonly drivers: NetworkDrivers,
    @Inject(InstanceNeeds) private readonly instances: InstanceNeeds,
    @Inject(NetworkNeeds) private readonly networks: NetworkNeeds,
    @Inject(FirewallsReconciler) private readonly firewalls: FirewallsReconciler,
  ) {}

  /** Call without the instance's lock. It never rejects. */
  async warn({ warn }: Caller, { id, name }: InstanceRecord): Promise<void> {
    if (this.settings.fake || warn === undefined) return;
    try {
      const running = this.instances.running(id);
      if (running === undefined) return;
      for (const text of await this.blockedTraffic(running.instance, running.nics)) warn(text);
      for (const cause of await this.addressLacks(running.instance, running.nics)) warn(noAddress(name, cause));
    } catch (error) {
      warn(`Could not check the network of instance ${quote(name)}: ${publicMessageOf(error)}`);
    }
  }

  private async blockedTraffic(instance: InstanceRecord, nics: readonly Nic[]): Promise<string[]> {
    const { judge, warnings, isManaged } = this.firewalls;
    if ((await judge.tables()).length === 0) return [];
    const networks = [...new Set(nics.flatMap(({ network }) => network ?? []))];
    const needs = [
      ...this.store.readNow((view) => networks.map((one) => this.networks.of(view, one))),
      await this.instances.of(instance, nics),
    ];
    const own = needs.map(withoutForwards);
    let judged = await judge.blocked(own);
    if (isManaged && judged.length > 0) {
      if (!(await this.firewalls.reconcile()))
        return [`The host's firewall is slow to take the rules for instance ${quote(instance.name)}`];
      judged = await judge.blocked(own);
    }
    // Many operators close IPv6 on purpose. Doctor and health still report it.
    const serious = judged.filter(
      ({ flows, blocked }) => blocked.some(({ flow }) => flow.family === 4) || flows.every(({ family }) => family === 6),
    );
    return serious.map((one) => {
      const text = warnings.textOf(one, isManaged);
      return one.blocked.some(({ flow }) => flow.purpose === 'dhcp' && flow.family === 4) ? noAddress(instance.name, text) : text;
    });
  }

  /** The daemon knows its own DHCP servers. Of others it learns only through the DHCP client of an application container. */
  private async addressLacks(instance: InstanceRecord, nics: readonly Nic[]): Promise<string[]> {
    const causes: (string | undefined)[] = [];
    for (const { network, device, options } of nics)
      causes.push(network && (await this.drivers.get(network.type)?.addressLack?.(network, reservationOf(instance, device, options))));
    if (instance.type === 'container' && !nics.every(hasOwnDhcp)) {
      const { devices: devicesDir, run: runDir, logs: logDir } = this.settings.paths;
      const files = applicationFilesOf({ devicesDir, runDir, logDir }, instanceKey(instance.project, instance.name));
      if (await lacksFirstLease(files)) causes.push('No DHCP server has answered. Check the network, or set ipv4.address on the NIC');
    }
    return causes.filter((cause) => cause !== undefined);
  }
}

const noAddress = (name: string, cause: string): string => `Instance ${quote(name)} gets no IPv4 address by DHCP. ${cause}`;

const hasOwnDhcp = ({ network }: Nic): boolean =>
  network !== undefined && capabilitiesOf(network).routedBy !== 'external' && isTrueOrEmpty(network.config['ipv4.dhcp']);
