import { Injectable } from '@nestjs/common';
import { Locks } from '@incus/base/locks.js';
import { grantsOf } from '@incus/api/projects/project-reach.js';
import { listItems } from '@incus/api/values/go-text.js';
import { listMacsOfProject } from '@incus/db/repositories/networks/mesh.repository.js';
import type { NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import type { ProjectRecord } from '@incus/db/repositories/projects/projects.repository.js';
import type { Commit, Store } from '@incus/db/store/store.js';
import {
  closedGuestsRuleset,
  type ClosedNic,
  groupOfProject,
  peersClearScript,
  peersRuleset,
} from '@incus/drivers/network/firewall/closed-guests.js';
import { ownRules, type Ruleset } from '@incus/drivers/network/firewall/own-rules.js';
import { RESERVED } from '@incus/drivers/network/mesh/mesh-macs.js';
import { capabilitiesOf } from '@incus/drivers/network/registry.js';
import { internalAddresses } from '../../core/config/internal-addresses.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { StoreOf } from '../../core/store.port.js';

const RETRY_MS = 10_000;
/** Changes within this time cause one pass. */
const GATHER_MS = 20;
const TABLES = /^(config|nodes|mesh_ports|networks_(config|forwards|load_balancers))$/;

interface Share {
  readonly networkId: number;
  readonly projectId: number;
}

/** Keeps the rules that the NICs of restricted projects have in common. It writes none until this member has such a NIC. */
@Injectable()
export class ClosedGuestsReconciler {
  private readonly passes: Loop = new Loop(
    () => this.pass(),
    (err) => {
      this.log.error({ err }, 'could not update the rules of restricted projects');
      this.passes.after(RETRY_MS);
    },
  );
  private readonly lock = new Locks<'rules'>();
  /** The scripts, by owner. */
  private readonly written = new Map<string, string>();
  /** By the name of the set. */
  private readonly shares = new Map<string, Share>();
  private unwatch: (() => void) | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @Settings private readonly settings: Settings,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    const concerns = ({ changes }: Commit): boolean => changes.some(({ table }) => TABLES.test(table));
    this.unwatch = this.store.watch((commit) => void (concerns(commit) && this.changed()), { onGap: () => this.changed() });
  }

  async stop(): Promise<void> {
    this.unwatch?.();
    await this.passes.stop();
  }

  /** Call also when the addresses of the host may have changed. */
  changed(): void {
    if (this.written.size > 0) this.passes.after(GATHER_MS);
  }

  /** The rules of one NIC. They rely on the common ones, which are in effect afterwards. @throws Fault */
  async close(project: ProjectRecord, network: NetworkRecord): Promise<ClosedNic> {
    const isOwn = network.project === project.name;
    const isMesh = capabilitiesOf(network).portsInDatabase;
    const set = `closed.${network.id}.${project.id}`;
    await this.lock.run('rules', async () => {
      if (this.written.size === 0) await this.write(closedGuestsRuleset(internalAddresses(this.store)));
      if (isOwn || !isMesh) return;
      const share = { networkId: network.id, projectId: project.id };
      if (!this.settings.fake) this.shares.set(set, share);
      await this.write(peersRuleset(set, this.macsOf(share)));
    });
    // A tenant chooses the name servers of its own networks.
    const resolvers = isOwn ? [] : listItems(network.config['dns.nameservers']).map((addresses) => ({ addresses, port: 53 }));
    return {
      grants: [...grantsOf(project.config), ...resolvers],
      peers: isOwn ? 'all' : isMesh ? { set } : { group: groupOfProject(project.id) },
      ...(isMesh && { memberMacs: RESERVED }),
    };
  }

  private pass(): Promise<void> {
    return this.lock.run('rules', async () => {
      await this.write(closedGuestsRuleset(internalAddresses(this.store)));
      for (const [set, share] of this.shares) {
        const hwaddrs = this.macsOf(share);
        await this.write(peersRuleset(set, hwaddrs));
        if (hwaddrs.length === 0) await this.removeUnused(set);
      }
    });
  }

  /** The set stays while the rules of a NIC name it. */
  private async removeUnused(set: string): Promise<void> {
    const empty = peersRuleset(set, []);
    try {
      await ownRules.remove([empty.owner], peersClearScript(set));
      this.shares.delete(set);
      this.written.delete(empty.owner);
    } catch {
      ownRules.adopt(empty);
    }
  }

  private macsOf({ networkId, projectId }: Share): string[] {
    return this.store.readNow((view) => listMacsOfProject(view, networkId, projectId));
  }

  private async write(ruleset: Ruleset): Promise<void> {
    if (this.settings.fake || this.written.get(ruleset.owner) === ruleset.script) return;
    await ownRules.write(ruleset);
    this.written.set(ruleset.owner, ruleset.script);
  }
}
