import { isDeepStrictEqual } from 'node:util';
import { faultFrom } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { CARD_SELECTORS } from '@incus/api/devices/card-selectors.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { instancesWithAddresses } from '@incus/db/repositories/networks/nic-addresses.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { ContainerSpec, InstanceSpec, VmSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { NicReservation } from '@incus/drivers/network/driver.js';
import { filtersAddresses } from '@incus/api/projects/project-reach.js';
import { lacksNetworkGrant } from '@incus/db/repositories/admission/network-claims.js';
import { findProject } from '@incus/db/repositories/projects/projects.repository.js';
import { hasEgressList } from '@incus/db/repositories/networks/egress.repository.js';
import { requireEgressEnforceable } from '@incus/db/repositories/admission/egress-rules.js';
import type { NicSpec } from '@incus/drivers/instance/spec/nic.js';
import { reservationOf, withFixedAddress } from '../../../networks/core/network-nics.js';
import type { NicAttachments } from '../../../networks/nics/nic-attachments.service.js';
import { devicesOfType } from '../../core/device-selectors.js';
import type { DeviceHandler, DeviceOwner, HeldResources } from '../device-type.js';
import { refuseStatefulPassthrough } from '../host/host-hardware.js';
import { allNics } from './nic-selectors.js';
import { forVm, NicSpecs } from './nic-specs.js';
import { cardKey, cardKeys, hostNameKeys } from './nic-volatile.js';

/** When one of these changes, an SR-IOV NIC needs a different virtual function. */
const CARD_OPTIONS = ['nictype', 'network', 'parent', ...CARD_SELECTORS];

/** A NIC on a managed network. */
interface Reservation {
  readonly project: string;
  readonly network: string;
  readonly nic: NicReservation;
}

/**
 * Connects NICs to their networks. A bridge reserves addresses and DNS names before the commit. OVN only checks a NIC then, and gets
 * its port after the commit, because all members write that database.
 */
export class NicHandler implements DeviceHandler {
  constructor(
    private readonly store: Store,
    private readonly networks: NicAttachments,
    private readonly specs: NicSpecs,
  ) {}

  /** The host name of an SR-IOV NIC is that of its virtual function. @throws Fault when none is free */
  async runKeys(instance: InstanceRecord, running: InstanceRecord | undefined): Promise<ConfigMap> {
    const stored = (key: string): string | undefined =>
      running === undefined ? undefined : (instance.expandedConfig[key] ?? running.expandedConfig[key]);
    const known = (device: string): string | undefined => stored(`volatile.${device}.host_name`);
    const keepsCard = (device: string): boolean =>
      CARD_OPTIONS.every((option) => instance.expandedDevices[device]?.[option] === running?.expandedDevices[device]?.[option]);
    const functions = await this.specs.functions(instance, (device) => known(device) !== undefined && keepsCard(device));
    return {
      ...this.store.readNow((view) => hostNameKeys(view, instance, (device) => functions.get(device)?.name ?? known(device))),
      ...cardKeys(instance.expandedDevices, (device) => functions.get(device)?.parent ?? stored(cardKey(device))),
    };
  }

  keysAfterStart(instance: InstanceRecord): ConfigMap {
    return {
      ...Object.fromEntries(this.specs.known(instance).map(({ device, hostName }) => [`volatile.${device}.host_name`, hostName])),
      ...cardKeys(instance.expandedDevices, (device) => instance.expandedConfig[cardKey(device)]),
    };
  }

  /** The undo never ends a DHCP lease, because a guest may be using it. */
  async reserve(instance: DeviceOwner, undo: Undo, before: DeviceOwner | undefined): Promise<void> {
    const reserved = await this.reservationsOf(before);
    for (const wanted of await this.reservationsOf(instance)) {
      const { project, network, nic } = wanted;
      const former = reserved.find((known) => isSameNic(known, wanted))?.nic;
      if (!isDeepStrictEqual(former, nic)) await this.networks.admitPort(project, network, nic);
      undo.add(`restore the address reservations of ${nic.device}`, async () => {
        if (former === undefined) await this.networks.release(project, network, { ...nic, keepsLeases: true });
        else await this.networks.reserve(project, network, former);
      });
      await this.networks.reserve(project, network, former === undefined ? { ...nic, yields: true } : nic);
    }
  }

  async confirm(instance: InstanceRecord): Promise<void> {
    for (const { project, network, nic } of await this.reservationsOf(instance)) {
      await this.networks.reserve(project, network, nic);
      await this.networks.claimPort(project, network, instance.id, nic).catch((error: unknown) => {
        throw faultFrom(`Failed to start device ${quote(nic.device)}`, error);
      });
    }
  }

  async renderContainer(spec: ContainerSpec, instance: InstanceRecord, applied?: ContainerSpec): Promise<ContainerSpec> {
    return { ...spec, nics: await this.render(instance, applied !== undefined) };
  }

  async renderVm(spec: VmSpec, instance: InstanceRecord, applied?: VmSpec): Promise<VmSpec> {
    const { expandedConfig, expandedDevices } = instance;
    const passed = allNics(expandedDevices)
      .filter(([, { nictype }]) => nictype === 'physical' || nictype === 'sriov')
      .filter(([, nic]) => this.networks.onHost(instance.project, nic)['nictype'] !== 'bridged');
    refuseStatefulPassthrough(expandedConfig, passed);
    const nics = await this.render(instance, applied !== undefined);
    return { ...spec, nics: nics.map((nic) => forVm(nic, expandedDevices[nic.device])) };
  }

  renderKnown<Spec extends InstanceSpec>(spec: Spec, instance: InstanceRecord): Spec {
    return { ...spec, nics: this.specs.known(instance) };
  }

  async attach(instance: DeviceOwner, before: DeviceOwner | undefined): Promise<void> {
    for (const { project, network, nic } of await this.reservationsOf(instance)) {
      if (before !== undefined && hasSamePort(before, instance, nic)) continue;
      await this.networks.writePort(project, network, nic).catch((error: unknown) => {
        throw faultFrom(`Failed to write the port of NIC ${quote(nic.device)} to OVN (the instance keeps the NIC)`, error);
      });
    }
  }

  async held(instance: InstanceRecord): Promise<HeldResources> {
    const held = await this.reservationsOf(instance);
    return {
      release: async (kept) => this.release(instance, held, await this.reservationsOf(kept)),
      detach: async (kept) => {
        for (const { project, network, nic } of without(held, await this.reservationsOf(kept)))
          await this.networks.removePort(project, network, nic);
      },
    };
  }

  /**
   * A network or the project may have changed since the instance was admitted.
   * @param isLive A running instance loses a NIC that lacks its grant, and gets it back with the grant.
   */
  private async render(instance: InstanceRecord, isLive: boolean): Promise<NicSpec[]> {
    this.store.readNow((view) => requireEgressEnforceable(view, instance));
    const nics = await this.specs.complete(instance);
    const isGranted = ({ device }: NicSpec): boolean =>
      this.store.readNow((view) => !lacksNetworkGrant(view, instance.project, instance.expandedDevices[device]?.['network'] ?? ''));
    return isLive ? nics.filter(isGranted) : nics;
  }

  private async release(instance: InstanceRecord, held: readonly Reservation[], kept: readonly Reservation[]): Promise<void> {
    for (const { project, network, nic } of held.filter((one) => !kept.some((other) => isSameNic(one, other)))) {
      // Leases are found by MAC address, so one may belong to a copy of the instance.
      const isShared = (): boolean =>
        this.store.readNow((view) => instancesWithAddresses(view, instance.nodeId, [nic.hwaddr])).some(({ id }) => id !== instance.id);
      const keepsLeases = kept.some((other) => other.nic.hwaddr === nic.hwaddr) || (nic.hwaddr !== '' && isShared());
      await this.networks.release(project, network, { ...nic, keepsLeases });
    }
  }

  private async reservationsOf(instance: DeviceOwner | undefined): Promise<Reservation[]> {
    if (instance === undefined) return [];
    const { project } = instance;
    const isLimited = this.store.readNow((view) => hasEgressList(view, instance));
    const isGuarded = this.store.readNow((view) => filtersAddresses(findProject(view, project)?.config ?? {}));
    const reservations: Reservation[] = [];
    for (const [device, nic] of devicesOfType(instance.expandedDevices, 'nic')) {
      if (!['', 'bridged'].includes(nic['nictype'] ?? '') && (nic['network'] ?? '') === '') continue;
      const network = await this.networks.managedNetwork(project, nic);
      if (network === undefined) continue;
      const reservation = reservationOf(instance, device, isLimited ? withFixedAddress(nic) : nic);
      reservations.push({ project, network, nic: isGuarded ? { ...reservation, isGuarded } : reservation });
    }
    return reservations;
  }
}

/** Whether both are for the same NIC on the same network, even with different addresses. */
const isSameNic = (a: Reservation, b: Reservation): boolean =>
  a.network === b.network && a.nic.device === b.nic.device && a.nic.instanceKey === b.nic.instanceKey;

/** Looks up no network: after the commit, the NIC's previous network may be deleted at any time. */
function hasSamePort(before: DeviceOwner, after: DeviceOwner, nic: NicReservation): boolean {
  const [former, present] = [before.expandedDevices[nic.device], after.expandedDevices[nic.device]];
  if (former === undefined || before.project !== after.project) return false;
  const isSameNetwork = ['type', 'nictype', 'network', 'parent'].every((key) => former[key] === present?.[key]);
  return isSameNetwork && isDeepStrictEqual(portOf(reservationOf(before, nic.device, former)), portOf(nic));
}

/** Without what only bridges read. */
const portOf = (nic: NicReservation): NicReservation => ({ ...nic, isGuarded: false });

const without = (all: readonly Reservation[], others: readonly Reservation[]): Reservation[] =>
  all.filter(
    (one) =>
      !others.some(
        (other) => isSameNic(one, other) && one.project === other.project && isDeepStrictEqual(portOf(one.nic), portOf(other.nic)),
      ),
  );
