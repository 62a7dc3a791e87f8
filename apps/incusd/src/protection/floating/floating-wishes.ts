import { Inject, Injectable } from '@nestjs/common';
import { nodesNow } from '@incus/db/repositories/cluster/nodes.repository.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import type { Commit, Store, View } from '@incus/db/store/store.js';
import { type Lan, type LinkAddress, linkFor, monotonicMs } from '@incus/drivers/network/floating/lan.js';
import { formatIp } from '@incus/drivers/network/addresses/ip-address.js';
import { canonicalValue } from '@incus/drivers/network/addresses/canonical-values.js';
import { takingQuorumAlong } from '../healing/leaving-quorum.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { LanOf } from '../../networks/listeners/lan.port.js';
import { floats, serviceAddresses } from '../../networks/listeners/listener-checks.js';
import { homesOfForwards, listeningMeshes, portAt } from '../../networks/listeners/mesh-targets.js';
import { type NetworkDrivers, NetworkDriversOf } from '../../networks/network-drivers.port.js';
import { ServerConfigService } from '../../server/server-config.service.js';
import { StoreOf } from '../../core/store.port.js';
import { targetsByListener } from '../../networks/mesh/listener-targets.js';
import { ServiceRules } from './service-rules.js';
import type { Rivals } from './floating-leases.js';

/** Reading the addresses of all interfaces is slow on a host with many instances. */
const LINKS_AGE_MS = 10_000;
/** While clients wait for the carrier to return. */
const LOST_LINKS_AGE_MS = 400;

/** An address that this member may hold. */
export interface Wish {
  /** The interface in whose subnet it lies. Empty if it can only be announced by BGP. */
  readonly link: string;
  /** The firewall has its rules. */
  readonly isReady: boolean;
  /** This member takes it first when it is new. */
  readonly isPreferred: boolean;
  /** The ID of the member that should hold it, for an address that follows its targets. */
  readonly home?: number | undefined;
}

type Listener = Pick<Wish, 'isPreferred' | 'home'>;

/** Finds the floating addresses that this member may hold. It is asked often, so it remembers what is slow to read. */
@Injectable()
export class FloatingWishes {
  /** By listen address. */
  private listeners: ReadonlyMap<string, Listener> | undefined;
  /** The addresses of their targets, and the IDs of the instances that have them. */
  private readonly targets = new Set<unknown>();
  private links: { readonly all: readonly LinkAddress[]; readonly atMs: number } | undefined;
  /** The interface that each address last had. */
  private readonly lastLinks = new Map<string, string>();
  /** The same for those that have none now. */
  readonly lostLinks = new Map<string, string>();

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @LanOf private readonly lan: Lan,
    @NetworkDriversOf private readonly drivers: NetworkDrivers,
    @Inject(ServerConfigService) private readonly server: ServerConfigService,
    @Inject(ServiceRules) readonly services: ServiceRules,
  ) {}

  /** Call after a change of the listeners or of the host's interfaces. */
  forget(): void {
    this.listeners = this.links = undefined;
  }

  /** Whether the change may give a forward a different home. */
  concernsTarget({ table, before, after }: Commit['changes'][number]): boolean {
    const has = (...columns: string[]): boolean => columns.some((one) => this.targets.has(before?.[one]) || this.targets.has(after?.[one]));
    if (this.targets.size === 0) return false;
    if (table === 'mesh_ports') return has('ipv4', 'ipv6');
    return table === 'instances_profiles' ? has('instance_id') : (after ?? before)?.['key'] === 'migration.stateful';
  }

  /** The ID of this member. */
  get self(): number {
    return this.thisMember.id;
  }

  /** The cluster has floating addresses, whether this member may hold them now or not. Call after {@link now}. */
  get hasCandidates(): boolean {
    return Boolean(this.listeners?.size) || serviceAddresses(this.server.config()).length > 0;
  }

  /** If no other member could take an address over, a hold need not depend on the quorum. */
  get rivals(): Rivals {
    const { id } = this.thisMember;
    if (nodesNow(this.store).every((node) => node.id === id || node.state === 'pending' || isWitness(node))) return 'none';
    const leaving = takingQuorumAlong(this.store);
    return leaving.length > 0 && !leaving.includes(id) ? 'absent' : 'present';
  }

  now(): Map<string, Wish> {
    const wishes = new Map<string, Wish>();
    const ageMs = this.lostLinks.size > 0 ? LOST_LINKS_AGE_MS : LINKS_AGE_MS;
    if (monotonicMs() - (this.links?.atMs ?? 0) > ageMs) this.links = undefined;
    this.lostLinks.clear();
    if (this.thisMember.id === 0 || this.thisMember.isWitness || this.thisMember.isEvacuated) return wishes;
    const listeners = (this.listeners ??= this.store.readNow((view) => this.readListeners(view)));
    const applied = new Set(listeners.size === 0 ? [] : [...this.drivers.values()].flatMap((driver) => driver.listenAddresses?.() ?? []));
    for (const [address, listener] of listeners) {
      const link = this.linkOf(address) ?? (this.server.config()['core.bgp_address'] ? '' : undefined);
      if (link !== undefined) wishes.set(address, { link, isReady: applied.has(address), ...listener });
    }
    const { served, guarded } = this.services;
    for (const address of served) {
      const link = this.linkOf(address);
      if (link !== undefined) wishes.set(address, { link, isReady: guarded.includes(address), isPreferred: true });
    }
    for (const known of this.lastLinks.keys()) if (!served.includes(known) && !listeners.has(known)) this.lastLinks.delete(known);
    return wishes;
  }

  private readListeners(view: View): Map<string, Listener> {
    const isHere = (network: number, target: string): boolean => portAt(view, network, target)?.nodeId === this.thisMember.id;
    this.targets.clear();
    return new Map(
      listeningMeshes(view)
        .filter(floats)
        .flatMap(({ id }) => {
          const homes = homesOfForwards(view, id);
          // The first target often comes with a second command, and decides which member takes the address.
          const served = [...targetsByListener(view, id)].filter(([, all]) => all.length > 0);
          for (const target of served.flatMap(([, all]) => all))
            this.targets.add(canonicalValue(target)).add(portAt(view, id, target)?.instanceId ?? 0);
          return served.map(
            ([address, all]) => [address, { isPreferred: all.some((one) => isHere(id, one)), home: homes.get(address) }] as const,
          );
        }),
    );
  }

  private linkOf(address: string): string | undefined {
    this.links ??= { all: this.lan.addresses(), atMs: monotonicMs() };
    const onLink = linkFor(this.links.all, address);
    const last = this.lastLinks.get(address);
    if (onLink !== undefined) this.lastLinks.set(address, onLink.link);
    else if (last !== undefined) this.lostLinks.set(address, last);
    // The host has got it as its own address since.
    return onLink === undefined || formatIp(onLink.cidr.address) === address ? undefined : onLink.link;
  }
}
