import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import type { NetworkRecord } from '@incus/db/repositories/networks.repository.js';
import { filtersBridges } from '@incus/drivers/network/bridge/bridge-netfilter.js';
import type { NetworkSpec, NicReservation } from '@incus/drivers/network/driver.js';
import { WarningsService } from '../../warnings/warnings.service.js';
import { AddressSetsHere } from '../rules/address-sets-here.js';
import { ForwardingWatch } from '../watches/forwarding-watch.js';
import { type NetworkDrivers, NetworkDriversOf, networkDriver } from '../network-drivers.port.js';
import { NetworkSpecs } from './network-specs.js';
import { type NetworkRules, NetworksHere } from '../state/networks-here.js';
import { NetworkNics } from '../nic-attachments.port.js';
import { PartialFailures } from '../state/partial-failures.js';

/** Makes networks on this host, with what belongs to them in the database: reserved addresses, access lists and forwards. */
@Injectable()
export class NetworkMaker {
  constructor(
    @NetworkDriversOf private readonly drivers: NetworkDrivers,
    @NetworkNics private readonly nics: NetworkNics,
    @Inject(NetworkSpecs) private readonly specs: NetworkSpecs,
    @Inject(NetworksHere) private readonly here: NetworksHere,
    @Inject(AddressSetsHere) private readonly sets: AddressSetsHere,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Inject(ForwardingWatch) private readonly forwarding: ForwardingWatch,
    @Inject(PartialFailures) private readonly partial: PartialFailures,
  ) {}

  /** From whatever the host has of it. NICs and links that fail are left to {@link PartialFailures}. @throws Fault */
  async make(network: NetworkRecord): Promise<void> {
    const spec = this.specs.of(network);
    if (network.type === 'bridge') await this.sets.require('inet', spec.acls ?? []);
    await this.partial.record(spec, () => networkDriver(this.drivers, network.type).converge(spec, this.nicsOf(network)));
    this.here.note(network, rulesOf(spec));
    this.forwarding.look();
    await this.warnOfForwards(spec);
  }

  /** Does nothing where the firewall has them already. The network itself must be up. @throws Fault */
  async followRules(network: NetworkRecord): Promise<void> {
    const spec = this.specs.of(network);
    const [before, rules] = [this.here.rulesOf(network.id), rulesOf(spec)];
    const isAsBefore = before?.others === rules.others;
    if (isAsBefore && before.accessLists === rules.accessLists) return;
    if (network.type === 'bridge') await this.sets.require('inet', spec.acls ?? []);
    const driver = networkDriver(this.drivers, network.type);
    const isDone = isAsBefore && (await driver.applyAccessLists?.(spec)) === true;
    if (!isDone) await this.partial.record(spec, () => driver.applyRules(spec, this.nicsOf(network)));
    this.here.note(network, rules);
    await this.warnOfForwards(spec);
  }

  /** A text that changes when anything does that {@link make} applies. */
  wantedOf(network: NetworkRecord): string {
    try {
      return JSON.stringify([network.config, rulesOf(this.specs.of(network))]);
    } catch (error) {
      // The rules cannot even be built, which is the failure that the caller reports.
      return messageOf(error);
    }
  }

  /** Of two instances with one fixed address the older has it, as at a start. */
  private nicsOf(network: NetworkRecord): NicReservation[] {
    return [...this.nics.on(network.project, network.name)].sort((a, b) => a.instanceId - b.instanceId);
  }

  /** Instances on the same bridge reach a forwarded address only where bridged packets pass the firewall. */
  private async warnOfForwards({ id, forwards = [], overlay }: NetworkSpec): Promise<void> {
    if (overlay !== undefined) return;
    const entity = { type: 'network', id } as const;
    const families = new Set(forwards.map(({ listenAddress }) => (listenAddress.includes(':') ? 6 : 4)));
    const missing: string[] = [];
    for (const family of families) if (!(await filtersBridges(family))) missing.push(`IPv${family}`);
    if (missing.length === 0) return this.warnings.resolve({ kind: 'bridgeNetfilterNotEnabled', entity });
    const message = `${missing.join(', ')} bridge netfilter not enabled. Instances using the bridge will not be able to connect to the forward listen IPs`;
    this.warnings.report({ kind: 'bridgeNetfilterNotEnabled', message, entity });
  }
}

function rulesOf({ acls, forwards, overlay }: NetworkSpec): NetworkRules {
  const { acls: accessLists, ...others } = overlay ?? {};
  // Many ACLs may name one large address set: its addresses are in the text once.
  const sets = new Set(accessLists?.flatMap((acl) => acl.sets ?? []));
  const lists = accessLists?.map((acl) => ({ ...acl, sets: undefined })) ?? [];
  return { accessLists: JSON.stringify([lists, [...sets]]), others: JSON.stringify([acls, forwards, others]) };
}
