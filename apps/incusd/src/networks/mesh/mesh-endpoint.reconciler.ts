import { isDeepStrictEqual } from 'node:util';
import { Injectable } from '@nestjs/common';
import { splitHostPort } from '@incus/base/host-port.js';
import { hasMeshes, listMeshEndpoints, type MeshEndpoint, putMeshEndpoint } from '@incus/db/repositories/networks/mesh.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { canonicalValue } from '@incus/drivers/network/addresses/canonical-values.js';
import { MTU_DEFAULT } from '@incus/drivers/network/config/bridge-settings.js';
import { mtuAt } from '@incus/drivers/network/mesh/mesh-links.js';
import { nameLookups } from '@incus/drivers/host/network/name-lookups.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { ownPublicKey } from './mesh-keys.js';

/** For a new MTU of the interface, a new address of the member's host name, a lost key, or new packages. */
const LOOK_MS = 60_000;
const RETRY_MS = 2_000;
const TABLES: ReadonlySet<string> = new Set(['mesh_endpoints', 'networks_config', 'networks_nodes', 'nodes', 'nodes_identities']);

/** Stores where this member receives tunnel packets, and its public key, while the cluster has a mesh network. */
@Injectable()
export class MeshEndpointReconciler {
  private readonly passes = new Loop(
    () => this.announce(),
    (err) => {
      this.log.warn({ err }, 'could not store the tunnel address of this member; retrying');
      this.passes.cancel();
      this.passes.after(RETRY_MS);
    },
  );
  private unwatch: (() => void) | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Settings private readonly settings: Settings,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    const look = (): void => void this.passes.now();
    this.unwatch = this.store.watch(({ changes }) => void (changes.some(({ table }) => TABLES.has(table)) && look()), { onGap: look });
    look();
  }

  stop(): Promise<void> {
    this.unwatch?.();
    return this.passes.stop();
  }

  private async announce(): Promise<void> {
    const { id: nodeId, isWitness } = this.thisMember;
    if (nodeId === 0 || isWitness || !this.store.readNow(hasMeshes)) return;
    this.passes.after(LOOK_MS);
    const publicKey = await ownPublicKey(this.settings, nodeId, this.store.readNow(listMeshEndpoints));
    const endpoint = { nodeId, ...(await this.measure()), publicKey };
    const stored = this.store.readNow(listMeshEndpoints).find((one) => one.nodeId === nodeId);
    if (isDeepStrictEqual({ ...stored }, endpoint)) return;
    // The server may have joined a cluster, and has a different ID there.
    await this.store.transaction(async (tx) => void (this.thisMember.id === nodeId && putMeshEndpoint(tx, endpoint)));
  }

  private async measure(): Promise<Pick<MeshEndpoint, 'address' | 'mtu'>> {
    const { host } = splitHostPort(this.thisMember.address);
    const address = host === '' ? '' : canonicalValue((await nameLookups.addressesOf(host))[0].address);
    const mtu = this.settings.fake ? MTU_DEFAULT : await mtuAt(address);
    if (mtu === undefined && address !== '') throw new Error(`No interface of this host has its cluster address ${address}`);
    return { address, mtu: mtu ?? MTU_DEFAULT };
  }
}
