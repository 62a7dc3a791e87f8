import { egressKindOf } from '@incus/api/instances/egress-config.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { findInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { networkOfNic, projectNameOf } from '@incus/db/repositories/networks/egress.repository.js';
import { listPortsOfInstance } from '@incus/db/repositories/networks/mesh.repository.js';
import type { Commit, View } from '@incus/db/store/store.js';
import type { EgressGuest } from '@incus/drivers/network/config/egress-spec.js';
import type { NamedInstance } from '@incus/drivers/network/egress/gateway-state.js';
import { dnsName, instanceKey, instanceOfKey } from '../../core/access/qualified-names.js';
import { reservationOf } from '../../networks/core/network-nics.js';
import { devicesOfType } from '../core/device-selectors.js';

type Finder = (project: string, name: string) => InstanceRecord | undefined;

/** Their rows do not say which instance they belong to. */
const DEVICE_OPTION_TABLES = /^(instances_devices_config|profiles_devices)/;

/** Finds the instances that the lists of this member's guests name. It reads only those, however many the cluster has. */
export class NamedInstances {
  private names = new Set<string>();
  private ids = new Set<number>();

  /** By the ID of a guest. */
  read(view: View, guests: readonly EgressGuest[]): Map<string, NamedInstance[]> {
    this.names = new Set();
    this.ids = new Set();
    // Many jobs name the same instance.
    const found = new Map<string, InstanceRecord | undefined>();
    const find: Finder = (project, name) => {
      const key = instanceKey(project, name);
      if (!found.has(key)) found.set(key, findInstance(view, project, name));
      return found.get(key);
    };
    return new Map(guests.map((guest) => [guest.id, this.ofGuest(view, guest, find)]));
  }

  isChangedBy({ changes }: Commit): boolean {
    if (this.names.size === 0) return false;
    return changes.some(({ table, before, after }) => {
      if (table === 'instances') return [before, after].some((row) => this.names.has(String(row?.['name'])));
      const row = after ?? before;
      if (DEVICE_OPTION_TABLES.test(table))
        return table.startsWith('profiles') || /^(hwaddr|network|parent|ipv4|security)/.test(String(row?.['key']));
      return this.ids.has(Number(row?.['instance_id']));
    });
  }

  private ofGuest(view: View, guest: EgressGuest, find: Finder): NamedInstance[] {
    const entries = new Set(guest.allow.map(({ name }) => name).filter((name) => egressKindOf(name) === 'instance'));
    const project = entries.size === 0 ? undefined : projectNameOf(view, guest.projectId);
    if (project === undefined) return [];
    const caller = findInstance(view, project, instanceOfKey(guest.instanceKey).name);
    const ownNic = caller?.expandedDevices[guest.device];
    const network = ownNic && networkOfNic(view, project, ownNic);
    const domain = network?.config['dns.domain'] || 'incus';
    const isBeside = (nic: ConfigMap): boolean =>
      network !== undefined &&
      networkOfNic(view, project, nic)?.id === network.id &&
      ![nic, ownNic].every((one) => isTrue(one?.['security.port_isolation']));
    return [...entries].map((entry) => {
      const name = entry.slice(1);
      const instance = find(project, name);
      this.names.add(name);
      if (instance !== undefined) this.ids.add(instance.id);
      return {
        entry,
        hostNames: [`${dnsName(project, name)}.${domain}`, `${name}.${domain}`, name].map((one) => one.toLowerCase()),
        nics: instance === undefined ? [] : nicsOf(view, instance, isBeside, instance.nodeId === caller?.nodeId),
      };
    });
  }
}

/** A bridge of the same name on a different member is a different network. Only a mesh network spans members. */
function nicsOf(view: View, instance: InstanceRecord, isBeside: (nic: ConfigMap) => boolean, isHere: boolean): NamedInstance['nics'] {
  const ports = listPortsOfInstance(view, instance.id);
  return devicesOfType(instance.expandedDevices, 'nic').flatMap(([device, nic]) => {
    const port = ports.find((one) => one.device === device);
    const { hwaddr, ipv4 } = port ?? reservationOf(instance, device, nic);
    if (!isBeside(nic) || hwaddr === '' || (port === undefined && !isHere)) return [];
    return { hwaddr: hwaddr.toLowerCase(), address: ipv4 ?? undefined };
  });
}
