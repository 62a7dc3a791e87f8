import { Inject, Injectable } from '@nestjs/common';
import type { ApplyName } from '@incus/api/server/apply.js';
import { quote } from '@incus/api/values/go-text.js';
import { publicMessageOf } from '@incus/base/fault.js';
import { memoized } from '@incus/base/memoized.js';
import { listNodes, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { listNetworks, type NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import type { View } from '@incus/db/store/store.js';
import { type Flow, type Traffic, withoutForwards } from '@incus/drivers/network/other-firewalls/flow.js';
import { isCuredByRule } from '@incus/drivers/network/other-firewalls/kept-rules.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';
import { instanceNeed, nicsOf, withMeshAddresses } from '../../instances/ports/instance-flows.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { networkFinder } from '../../networks/core/network-devices.js';
import { FirewallsReconciler } from '../../networks/reconcile/firewalls.reconciler.js';
import { NetworkNeeds } from '../../networks/reconcile/network-needs.js';
import type { Scene } from './core/scene.js';

const ANSWER_MS = 5_000;

/** With the object of the plan that gets the note. */
type Planned = Traffic & { readonly object: ApplyName };

/** Notes in a plan which traffic of its networks and instances the firewalls of their members would drop. */
@Injectable()
export class PlannedTraffic {
  constructor(
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(NetworkNeeds) private readonly networks: NetworkNeeds,
    @Inject(FirewallsReconciler) private readonly firewalls: FirewallsReconciler,
  ) {}

  /** Call when the scene has all changes. */
  async note(scene: Scene, objects: readonly ApplyName[]): Promise<void> {
    const byMember = scene.read((view) => this.plannedIn(view, objects));
    const answers = await Promise.all(byMember.map(async ({ node, planned }) => ({ planned, texts: await this.ask(node, planned) })));
    for (const { planned, texts } of answers)
      planned.forEach(({ object }, index) => {
        const text = texts[index];
        if (text) scene.note(object, text);
      });
  }

  /** @returns A text for each need; empty if it passes. @throws Fault */
  async judgeHere(needs: readonly Traffic[]): Promise<string[]> {
    const { judge, warnings, isManaged, failures } = this.firewalls;
    const judged = await judge.blocked(needs);
    // The daemon will add the rules of new flows. Those of the present ones are there, and have not helped.
    const willAdd = isManaged && failures.length === 0 && judged.length > 0;
    const present = new Set((willAdd ? await this.firewalls.needs() : []).flatMap(({ flows }) => flows.map(keyOf)));
    const texts = new Map<string, string>();
    for (const one of judged) {
      const blocked = one.blocked.filter((block) => !willAdd || !isCuredByRule(block) || present.has(keyOf(block.flow)));
      if (blocked.length > 0) texts.set(one.owner, warnings.textOf({ ...one, blocked }, isManaged));
    }
    return needs.map(({ owner }) => texts.get(owner) ?? '');
  }

  /** The members of the plan's instances, or this one if it has none. */
  private plannedIn(view: View, objects: readonly ApplyName[]): { node: NodeRecord; planned: Planned[] }[] {
    const instances = objects.flatMap((object) => {
      const instance = object.kind === 'instance' ? findInstance(view, object.project, object.name) : undefined;
      return instance === undefined ? [] : [{ object, instance }];
    });
    const ids = new Set(instances.length === 0 ? [this.thisMember.id] : instances.map(({ instance }) => instance.nodeId));
    const nodes = listNodes(view).filter(({ id }) => ids.has(id));
    return nodes.map((node) => {
      const created = listNetworks(view, node.name, undefined).filter(({ state }) => state === 'created');
      const networkOf = networkFinder(view, created);
      const planned = new Map<string, Planned>();
      const add = (object: ApplyName, { owner, flows }: Traffic): void => {
        if (flows.length > 0 && !planned.has(owner)) planned.set(owner, { object, owner, flows });
      };
      const needOf = memoized((network: NetworkRecord) => this.networks.of(view, network, node));
      for (const object of objects.filter(({ kind }) => kind === 'network')) {
        const network = networkOf(object.project || DEFAULT_PROJECT, { network: object.name });
        if (network !== undefined) add(object, needOf(network));
      }
      for (const { object, instance } of instances.filter((one) => one.instance.nodeId === node.id)) {
        const nics = nicsOf(instance, networkOf);
        for (const { network } of nics) if (network !== undefined) add(object, withoutForwards(needOf(network)));
        add(object, instanceNeed(instance, withMeshAddresses(view, instance, nics)));
      }
      return { node, planned: [...planned.values()] };
    });
  }

  private async ask(node: NodeRecord, planned: readonly Planned[]): Promise<readonly string[]> {
    const needs = planned.map(({ owner, flows }) => ({ owner, flows }));
    if (needs.length === 0) return [];
    try {
      if (node.id === this.thisMember.id) return await this.judgeHere(needs);
      return await this.peers.call(node, 'blockedTraffic', { needs }, { timeoutMs: ANSWER_MS });
    } catch (error) {
      const host = this.thisMember.isClustered ? `member ${quote(node.name)}` : 'the host';
      return [`Could not check the firewall of ${host}: ${publicMessageOf(error)}`];
    }
  }
}

const keyOf = ({ family, hook, state, iif, oif, source, destination, protocol, ports }: Flow): string =>
  [family, hook, state, iif, oif, source, destination, protocol, ports?.first, ports?.last].join();
