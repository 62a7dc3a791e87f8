import { Injectable } from '@nestjs/common';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import { findPortWith, listMemberPorts, listMeshEndpoints, listNicPorts } from '@incus/db/repositories/networks/mesh.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { MeshAccess, MeshMember, MeshPort } from '@incus/drivers/network/config/mesh-spec.js';
import { StoreOf } from '../../core/store.port.js';
import { type MeshNic, meshNicsOf, obstacleOf, PortAllocator } from './port-allocator.js';

/** Lets the mesh driver read ports from the cluster's database. */
@Injectable()
export class StoredPorts implements MeshAccess {
  constructor(@StoreOf private readonly store: Store) {}

  ports(network: number, hwaddrs?: readonly string[]): readonly MeshPort[] {
    return this.store.readNow((view) => listNicPorts(view, network, hwaddrs));
  }

  /** Needs a transaction only for a NIC that got no port or no address when it was stored. */
  async claim(network: number, instance: number, device: string): Promise<void> {
    // Undefined for an instance that is still arriving from a different server. It gets its ports with its rows.
    const nicIn = (view: View): MeshNic | undefined =>
      meshNicsOf(view, instance).find((nic) => nic.mesh.id === network && nic.device === device && nic.hwaddr !== '');
    const obstacleIn = (view: View, nic = nicIn(view)): Error | undefined => nic && obstacleOf(view, nic);
    if (this.store.readNow(obstacleIn) === undefined) return;
    await this.store.transaction(async (tx) => {
      const [allocator, nic] = [new PortAllocator(tx), nicIn(tx)];
      const holder = nic && findPortWith(tx, network, 'hwaddr', nic.hwaddr);
      if (nic && holder?.instanceId && isStoppedOriginal(tx, holder.instanceId, nic)) allocator.free(holder);
      allocator.followInstance(instance);
      const obstacle = obstacleIn(tx);
      if (obstacle !== undefined) throw obstacle;
    });
  }
}

/** A client may start the copy of a move before it deletes the original. Both have one UUID. */
function isStoppedOriginal(view: View, id: number, { instance }: MeshNic): boolean {
  const config = id === instance.id ? {} : (findInstanceById(view, id)?.config ?? {});
  const uuid = config['volatile.uuid'];
  return uuid !== undefined && uuid === instance.config['volatile.uuid'] && config['volatile.last_state.power'] !== 'RUNNING';
}

/** The members that have a mesh network, with their own addresses and their endpoints. */
export function meshMembers(view: View, network: number): MeshMember[] {
  const endpoints = new Map(listMeshEndpoints(view).map(({ nodeId, ...endpoint }) => [nodeId, endpoint]));
  return listMemberPorts(view, network).map(({ nodeId, hwaddr, ipv4, ipv6 }) => ({
    nodeId,
    hwaddr,
    ipv4,
    ipv6,
    endpoint: endpoints.get(nodeId),
  }));
}
