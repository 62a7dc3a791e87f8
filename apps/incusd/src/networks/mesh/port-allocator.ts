import { isDeepStrictEqual } from 'node:util';
import { conflict, type Fault, invalid } from '@incus/base/fault.js';
import { memoized } from '@incus/base/memoized.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { JudgedInstance } from '@incus/db/repositories/admission/judged.js';
import {
  deletePort,
  findMesh,
  findPortWith,
  hasOlderNamesake,
  listMemberPorts,
  listMeshNodes,
  listPortsOfInstance,
  type MeshPortRecord,
  type MeshRecord,
  putPort,
} from '@incus/db/repositories/networks/mesh.repository.js';
import { judgedInstances } from '@incus/db/repositories/projects/project-contents.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Tx, View } from '@incus/db/store/store.js';
import { hashOf } from '@incus/drivers/network/bridge/project-names.js';
import { isUsableMac, memberMac } from '@incus/drivers/network/mesh/mesh-macs.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';
import { AddressChoice, type Field, FIELDS } from './address-choice.js';

type Freed = Pick<MeshPortRecord, 'networkId' | 'hwaddr' | 'ipv4' | 'ipv6'>;

/** A NIC of an instance that names a mesh network. */
export interface MeshNic {
  readonly instance: JudgedInstance & { readonly id: number };
  readonly device: string;
  readonly options: ConfigMap;
  readonly hwaddr: string;
  readonly mesh: MeshRecord;
}

/** Empty if there is no such instance. @param meshOf Finds a network by `PROJECT/NAME`. */
export function meshNicsOf(view: View, id: number, meshOf = meshFinder(view)): MeshNic[] {
  const [instance] = judgedInstances(view, 'i.id = ?', [id]);
  return Object.entries(instance?.expandedDevices ?? {}).flatMap(([device, options]) => {
    const { type, network, nictype, parent } = options;
    if (instance === undefined || type !== 'nic' || (!network && nictype !== 'bridged')) return [];
    const mesh = meshOf(network ? `${effectiveProject(view, instance.project, 'networks')}/${network}` : `${DEFAULT_PROJECT}/${parent}`);
    const hwaddr = (options['hwaddr'] || instance.expandedConfig[`volatile.${device}.hwaddr`] || '').toLowerCase();
    return mesh === undefined ? [] : [{ instance: { ...instance, id }, device, options, hwaddr, mesh }];
  });
}

const meshFinder = (view: View): ((key: string) => MeshRecord | undefined) =>
  memoized((key: string) => findMesh(view, key.slice(0, key.indexOf('/')), key.slice(key.indexOf('/') + 1)));

/** Why a NIC cannot be used with the port that it has now. Undefined if it can. */
export function obstacleOf(view: View, { instance, device, options, hwaddr, mesh }: MeshNic): Fault | undefined {
  if (!isUsableMac(hwaddr)) return reservedMac(hwaddr, mesh.name);
  const port = findPortWith(view, mesh.id, 'hwaddr', hwaddr);
  if (port?.instanceId !== instance.id || port.device !== device)
    return conflict(`MAC address ${quote(hwaddr)} already defined on another NIC`);
  for (const field of FIELDS) {
    const [choice, configured] = [new AddressChoice(view, mesh, field), options[`${field}.address`]];
    if (port[field] !== null || !choice.isExpected(configured)) continue;
    const fixed = choice.fixed(configured);
    if (fixed !== undefined) return addressInUse(fixed, mesh.name);
    return conflict(
      `No ${field.replace('ip', 'IP')} address is free on network ${quote(mesh.name)}. Delete instances, or give the network a larger subnet or range`,
    );
  }
  return undefined;
}

export const reservedMac = (hwaddr: string, network: string): Fault =>
  invalid(`MAC address ${quote(hwaddr)} is reserved on network ${quote(network)}. Choose a different one`);

export const addressInUse = (address: string, network: string): Fault =>
  conflict(`IP address ${quote(address)} belongs to a different NIC or to a member on network ${quote(network)}. Choose a different one`);

/**
 * Makes the ports match the NICs and members, within one transaction. It never fails for lack of an address, because that would block
 * restores and failovers: the NIC goes without, and {@link obstacleOf} refuses its start.
 */
export class PortAllocator {
  /** By the ID of the network: the new addresses of NICs, by their former ones. */
  readonly renumbered = new Map<number, Map<string, string>>();
  private readonly meshOf: ReturnType<typeof meshFinder>;

  /** @param freed Ports that this transaction has deleted. A NIC with the same MAC address gets their addresses. */
  constructor(
    private readonly tx: Tx,
    private readonly freed: Freed[] = [],
  ) {
    this.meshOf = meshFinder(tx);
  }

  followMembers(mesh: MeshRecord): void {
    const [nodes, stored] = [listMeshNodes(this.tx, mesh.id), listMemberPorts(this.tx, mesh.id)];
    for (const port of stored) if (!nodes.includes(port.nodeId)) deletePort(this.tx, port);
    for (const nodeId of nodes) {
      const [hwaddr, known] = [memberMac(nodeId), stored.find((port) => port.nodeId === nodeId)];
      const address = (field: Field): string | null =>
        new AddressChoice(this.tx, mesh, field).forMember({ hwaddr, former: known?.[field] });
      const names = { instanceId: null, device: '', name: '', subdomain: '', aliases: '' };
      this.put(known, { networkId: mesh.id, nodeId, hwaddr, ...names, ipv4: address('ipv4'), ipv6: address('ipv6') });
    }
  }

  /** Also for an instance that is gone. */
  followInstance(id: number): void {
    const nics = meshNicsOf(this.tx, id, this.meshOf).filter(({ hwaddr }) => isUsableMac(hwaddr));
    const stored = listPortsOfInstance(this.tx, id);
    const isOf = (port: MeshPortRecord, { mesh, hwaddr, device }: MeshNic): boolean =>
      port.networkId === mesh.id && port.hwaddr === hwaddr && port.device === device;
    for (const port of stored.filter((one) => !nics.some((nic) => isOf(one, nic)))) this.free(port);
    for (const nic of nics) {
      const known = findPortWith(this.tx, nic.mesh.id, 'hwaddr', nic.hwaddr);
      if (known !== undefined && (known.instanceId !== id || !isOf(known, nic))) continue;
      // A NIC that gets a new MAC address keeps its IP addresses.
      const sameDevice = stored.find(({ networkId, device }) => networkId === nic.mesh.id && device === nic.device);
      const sameMac = (): Freed | undefined =>
        this.freed.find(({ networkId, hwaddr }) => networkId === nic.mesh.id && hwaddr === nic.hwaddr);
      const former = known ?? sameDevice ?? sameMac();
      const port = this.portOf(nic, former);
      this.put(known, port);
      for (const field of FIELDS) this.noteAddress(nic.mesh.id, former?.[field], port[field]);
    }
  }

  private noteAddress(network: number, before: string | null | undefined, after: string | null): void {
    if (!before || after === null || before === after) return;
    this.renumbered.set(network, (this.renumbered.get(network) ?? new Map<string, string>()).set(before, after));
  }

  free(port: MeshPortRecord): void {
    deletePort(this.tx, port);
    this.freed.push(port);
  }

  private portOf({ instance, device, options, hwaddr, mesh }: MeshNic, former: Freed | undefined): MeshPortRecord {
    // A restored instance has no power state either, and may take its place behind a forward again.
    const isNew = instance.config['volatile.last_state.power'] === undefined && 'volatile.apply_template' in instance.config;
    const address = (field: Field): string | null =>
      new AddressChoice(this.tx, mesh, field).forNic({ hwaddr, configured: options[`${field}.address`], former: former?.[field], isNew });
    const subdomain = instance.project === mesh.project ? '' : this.labelOf(instance.project);
    const names = { instanceId: instance.id, device, name: instance.name, subdomain, aliases: options['dns.aliases'] ?? '' };
    return { networkId: mesh.id, nodeId: instance.nodeId, hwaddr, ...names, ipv4: address('ipv4'), ipv6: address('ipv6') };
  }

  private labelOf(project: string): string {
    return /^[a-z0-9-]{1,63}$/i.test(project) && !hasOlderNamesake(this.tx, project) ? project.toLowerCase() : `p_${hashOf(project)}`;
  }

  private put(known: MeshPortRecord | undefined, port: MeshPortRecord): void {
    if (!isDeepStrictEqual({ ...known }, port)) putPort(this.tx, port);
  }
}
