import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import type { NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import type { NetworkSpec } from '@incus/drivers/network/driver.js';
import { capabilitiesOf } from '@incus/drivers/network/registry.js';
import type { ApplyFailure } from '../../core/member/apply-failures.js';
import { type NetworkDrivers, NetworkDriversOf, networkDriver } from '../network-drivers.port.js';
import { AddressSetsHere } from '../rules/address-sets-here.js';
import { type NetworkRules, NetworksHere } from '../state/networks-here.js';
import { PartialFailures } from '../state/partial-failures.js';
import { FirewallsReconciler } from './firewalls.reconciler.js';
import { NetworkSpecs } from './network-specs.js';

/** Applies one network to this host through its driver, with its reserved addresses, ACLs and forwards, and records what is applied. */
@Injectable()
export class NetworkMaker {
  constructor(
    @NetworkDriversOf private readonly drivers: NetworkDrivers,
    @Inject(NetworkSpecs) private readonly specs: NetworkSpecs,
    @Inject(NetworksHere) private readonly here: NetworksHere,
    @Inject(AddressSetsHere) private readonly sets: AddressSetsHere,
    @Inject(FirewallsReconciler) private readonly firewalls: FirewallsReconciler,
    @Inject(PartialFailures) private readonly partial: PartialFailures,
  ) {}

  /** Creates, updates or starts the network. @returns The NICs and links that failed while the rest was applied. @throws Fault */
  async make(network: NetworkRecord): Promise<ApplyFailure[]> {
    const spec = this.specs.of(network);
    await this.sets.require('inet', spec.acls ?? []);
    await this.partial.record(spec, () => networkDriver(this.drivers, network.type).converge(spec, this.specs.nicsOf(network)));
    await this.guardAcls(network, spec);
    this.here.note(network, rulesOf(spec));
    // Its first guest asks for an address at once.
    if (this.firewalls.isManaged) await this.firewalls.reconcile();
    else this.firewalls.needsChanged();
    await this.checkForwards(network, spec);
    return this.partial.of(network);
  }

  /** Applies the ACLs, forwards and other rules of a running network, if they have changed. @throws Fault */
  async followRules(network: NetworkRecord): Promise<void> {
    const spec = this.specs.of(network);
    const [before, rules] = [this.here.rulesOf(network.id), rulesOf(spec)];
    const onlyAclsMayDiffer = before?.others === rules.others;
    if (onlyAclsMayDiffer && before.acls === rules.acls) return;
    await this.sets.require('inet', spec.acls ?? []);
    const driver = networkDriver(this.drivers, network.type);
    const isDone = onlyAclsMayDiffer && (await driver.applyAcls?.(spec)) === true;
    if (!isDone) await this.partial.record(spec, () => driver.applyRules(spec, this.specs.nicsOf(network)));
    await this.guardAcls(network, spec);
    this.here.note(network, rules);
    this.firewalls.needsChanged();
    await this.checkForwards(network, spec);
  }

  /** @param networks All that are not up on this host. */
  async guardUnavailable(networks: readonly NetworkRecord[]): Promise<void> {
    for (const [type, driver] of this.drivers)
      await driver.guardUnavailable?.(
        networks.filter((network) => network.type === type).map((network) => this.specs.withoutAcls(network)),
      );
  }

  /** Records a configuration as applied because the host already matches it, so that the reconciler does not apply it again. */
  adopt(network: NetworkRecord): void {
    this.here.note(network);
  }

  /** Takes the network down, and keeps its leases. @throws Fault */
  async stop(network: NetworkRecord): Promise<void> {
    await networkDriver(this.drivers, network.type).stop(network);
  }

  /** @throws Fault */
  async remove(network: NetworkRecord): Promise<void> {
    await networkDriver(this.drivers, network.type).remove(network);
    this.forget(network.id);
  }

  /** Records that the host does not have the network, so that the reconciler does not remove it. */
  forget(id: number): void {
    this.here.forget(id);
    this.firewalls.needsChanged();
  }

  /** A text that changes whenever the input of {@link make} does. */
  wantedOf(network: NetworkRecord): string {
    try {
      return JSON.stringify([network.config, rulesOf(this.specs.of(network))]);
    } catch (error) {
      // The rules cannot be built, which is the failure that the caller reports.
      return messageOf(error);
    }
  }

  private async guardAcls({ type }: NetworkRecord, spec: NetworkSpec): Promise<void> {
    if (spec.acls?.length) await networkDriver(this.drivers, type).failClosed?.(spec);
  }

  private async checkForwards(network: NetworkRecord, spec: NetworkSpec): Promise<void> {
    if (capabilitiesOf(network).forwards?.scope === 'member') await this.firewalls.warnings.checkForwards(spec);
  }
}

function rulesOf({ acls, forwards, overlay, mesh }: NetworkSpec): NetworkRules {
  const { acls: projectAcls, ...others } = overlay ?? {};
  // Many ACLs may name one large address set: its addresses are in the text once.
  const sets = new Set(projectAcls?.flatMap((acl) => acl.sets ?? []));
  const withoutSets = projectAcls?.map((acl) => ({ ...acl, sets: undefined })) ?? [];
  return { acls: JSON.stringify([withoutSets, [...sets]]), others: JSON.stringify([acls, forwards, others, mesh]) };
}
