import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import type { Network, NetworkPut } from '@incus/api/networks/network.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { type NetworkRecord, setNetworkMemberState, updateNetwork } from '@incus/db/repositories/networks/networks.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { capabilitiesOf } from '@incus/drivers/network/registry.js';
import type { Caller } from '../../core/access/caller.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { existsOn } from '../core/member-state.js';
import { loadNetwork } from '../core/network-access.js';
import { changedTunnelEnds, withKeptKeys } from '../core/network-config.js';
import { networkEvent } from '../core/network-events.js';
import { asWhole, renderNetwork } from '../listing/network-render.js';
import { NetworkMaker } from '../reconcile/network-maker.js';
import { NetworkAvailability } from '../state/network-availability.js';
import { NetworkChanges } from './network-changes.js';
import { NetworkConfigChecks, requireReferences } from './network-config-checks.js';
import type { Tables } from '@incus/db/store/rehearsal.js';

/** Changes the configuration of a network: first on this host, so that a failure stores nothing, then in the database. */
@Injectable()
export class NetworkUpdateService {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(NetworkChanges) private readonly changes: NetworkChanges,
    @Inject(NetworkConfigChecks) private readonly checks: NetworkConfigChecks,
    @Inject(NetworkMaker) private readonly maker: NetworkMaker,
    @Inject(NetworkAvailability) private readonly availability: NetworkAvailability,
  ) {}

  /**
   * @param change Computes the new content from the current one. It throws if the ETag does not match.
   * @param target A member's name, or empty for the keys that all members share.
   */
  update(caller: Caller, name: string, change: (current: Network) => NetworkPut, target = ''): Promise<void> {
    const load = (view: View): NetworkRecord => loadNetwork(view, this.thisMember.name, caller, name);
    return this.changes.onAllMembers(caller, async () => {
      const network = await this.store.read(load);
      if (target === '') requireCreated(network);
      const put = change(this.render(network, target));
      const asked = this.thisMember.isClustered ? withKeptKeys(network, put.config, target) : put.config;
      const targeted = this.thisMember.isClustered && target !== '' ? changedTunnelEnds(network.config, asked) : [];
      const config = await this.checks.resolve(caller, network, asked);
      const updated = { ...network, config };
      const exists = existsOn(network, this.thisMember.name);
      const changesHost = exists && (!this.availability.isAvailable(network.id) || differsOnHost(network.config, config));
      await Undo.run(async (undo) => {
        if (changesHost) {
          undo.add('restore the network', async () => void (await this.maker.make(network)));
          await this.maker.make(updated);
        }
        if (exists) this.maker.adopt(updated);
        await this.store.transaction(async (tx) => {
          requireReferences(tx, updated);
          // Checks the ETag again: another member may have changed the network since it was read.
          change(this.render(load(tx), target));
          await updateNetwork(tx, this.thisMember.name, network.id, { description: put.description, config, targeted });
          if (exists) await setNetworkMemberState(tx, this.thisMember.name, network.id, 'created');
          tx.emit(networkEvent(caller, { action: 'network-updated', path: ['networks', name], project: network.project }));
        });
      });
      if (changesHost && capabilitiesOf(network).appliesAfterCommit) await this.maker.make(this.store.readNow(load));
      return network;
    });
  }

  async rehearse(rehearsal: Tables, caller: Caller, name: string, put: NetworkPut): Promise<void> {
    const network = rehearsal.readNow((view) => loadNetwork(view, this.thisMember.name, caller, name));
    requireCreated(network);
    const asked = this.thisMember.isClustered ? withKeptKeys(network, put.config, '') : put.config;
    const config = await this.checks.on(rehearsal).resolve(caller, network, asked);
    await rehearsal.transaction((tx) => updateNetwork(tx, this.thisMember.name, network.id, { description: put.description, config }));
  }

  /** For ETags and merges, which ignore the network's users and availability. */
  private render(network: NetworkRecord, target: string): Network {
    const shown = renderNetwork(network, { member: this.thisMember.name, available: true, usedBy: [] });
    return this.thisMember.isClustered && target === '' ? asWhole(network, shown) : shown;
  }
}

function requireCreated({ state }: NetworkRecord): void {
  if (state !== 'created') throw invalid('Cannot update network global config when not in created state');
}

const differsOnHost = (before: ConfigMap, after: ConfigMap): boolean =>
  Object.keys({ ...before, ...after }).some((key) => !key.startsWith('user.') && before[key] !== after[key]);
