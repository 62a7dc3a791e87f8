import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, invalid } from '@incus/base/fault.js';
import type { NetworkForwardPort } from '@incus/api/networks/network-forward.js';
import { bareObject } from '@incus/api/server/apply.js';
import { quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { findMeshById, findPortWith, listPortsOfInstance, type MeshPortRecord } from '@incus/db/repositories/networks/mesh.repository.js';
import { listNetworkForwards, type NetworkForwardRecord } from '@incus/db/repositories/networks/network-forwards.repository.js';
import { listLoadBalancers } from '@incus/db/repositories/networks/network-load-balancers.repository.js';
import type { NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { canonicalValue } from '@incus/drivers/network/addresses/canonical-values.js';
import { formatIp, type IpAddress, parseIp } from '@incus/drivers/network/addresses/ip-address.js';
import { planForward } from '@incus/drivers/network/firewall/forward-rules.js';
import { type Lan, linkFor } from '@incus/drivers/network/floating/lan.js';
import { type Caller, link } from '../../core/access/caller.js';
import { mayRequest } from '../../projects/stacks/request-rights.js';
import { loadNetwork } from '../../networks/core/network-access.js';
import { LanOf } from '../../networks/listeners/lan.port.js';
import { floats, ListenerChecks } from '../../networks/listeners/listener-checks.js';
import { StoreOf } from '../../core/store.port.js';
import { type Change, NOTHING, type Planned, type Requests } from './changes.js';
import type { ForwardContent, ForwardRecord } from './setup-records.js';
import type { PlannedStack } from './stack-planner.js';

/** The address of an instance on a mesh network. */
interface Target {
  readonly network: NetworkRecord;
  readonly address: string;
}

interface Addition {
  /** Whether a port that leads to this NIC gets its new target. Undefined: no NIC has its target address. */
  readonly mayReplace?: (nic: MeshPortRecord | undefined) => boolean;
  readonly description?: string;
}

/** A port with this description is closed when the files of that stack no longer have it. */
export const filePortDescription = ({ name, project }: Pick<PlannedStack, 'name' | 'project'>): string =>
  `From the files of stack ${project}/${name}`;

/** Plans the forward that leads a floating address to an instance. */
@Injectable()
export class AddressPlanner {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ListenerChecks) private readonly checks: ListenerChecks,
    @LanOf private readonly lan: Lan,
  ) {}

  /** A forward that has the address already gets the ports that it lacks. @throws Fault */
  async add(
    caller: Caller,
    instance: InstanceRecord,
    listen: string,
    portTexts: readonly string[],
    { mayReplace = () => false, description = '' }: Addition = {},
  ): Promise<Planned> {
    const ip = parsedAddress(listen);
    const listenAddress = formatIp(ip);
    const target = this.store.readNow((view) => {
      const targets = targetsOf(view, caller, instance, ip);
      return targets.find((one) => isForwarded(view, one, listenAddress)) ?? targets[0];
    });
    if (target === undefined)
      throw invalid(`Instance ${quote(instance.name)} has no IPv${ip.family} address on a mesh network, which a floating address needs`);
    const { network } = target;
    const stored = this.forwardOf(caller, network, listenAddress);
    const added = portTexts
      .map((text) => ({ ...portOf(text, target.address), description }))
      .filter((port) => !stored?.ports.some((one) => isSame(one, port)));
    if (added.length === 0) return NOTHING;
    const nicOf = (port: NetworkForwardPort): MeshPortRecord | undefined =>
      this.store.readNow((view) => findPortWith(view, network.id, `ipv${ip.family}`, canonicalValue(port.target_address)));
    const isWanted = (port: NetworkForwardPort): boolean => added.some((one) => portText(one) === portText(port));
    const kept = (stored?.ports ?? []).filter((port) => !isWanted(port) || !mayReplace(nicOf(port)));
    const taken = kept.find(isWanted);
    if (taken !== undefined) throw conflict(`Port ${portText(taken)} of ${listenAddress} is forwarded to a different target already`);
    if (stored?.config['target_address'])
      throw conflict(`All ports of ${listenAddress} are forwarded to ${stored.config['target_address']} already`);
    const ports = [...kept, ...added];
    planForward(network.config, { listenAddress, config: {}, ports });
    if (this.store.readNow((view) => listLoadBalancers(view, network.id)).some((one) => one.listenAddress === listenAddress))
      throw conflict(`Cannot listen at ${quote(listenAddress)}: A load balancer has it`);
    await this.checks.requireFree(network, listenAddress);
    const change: Change = {
      text: `Forward ${added.map(portText).join(', ')} of ${listenAddress} to ${quote(instance.name)} (${target.address} on ${network.name})`,
      ...forwardChange(caller.project, network, {
        address: listenAddress,
        before: stored === undefined ? null : { ports: stored.ports },
        after: { ports },
      }),
    };
    const isFloating = floats(network) && linkFor(this.lan.addresses(), listenAddress) !== undefined;
    return { changes: [change], notes: isFloating ? [] : [`No server answers for ${listenAddress} on its LAN. Route it to the servers`] };
  }

  /** The first of the instances that the address leads to already. @throws Fault */
  targetAmong(caller: Caller, instances: readonly InstanceRecord[], listen: string): InstanceRecord | undefined {
    const ip = parsedAddress(listen);
    const isTarget = (target: Target): boolean =>
      this.forwardOf(caller, target.network, formatIp(ip))?.ports.some((port) => leadsTo(port, target)) === true;
    return instances.find((instance) => this.store.readNow((view) => targetsOf(view, caller, instance, ip)).some(isTarget));
  }

  /** Ports that lead elsewhere stay. A forward without any is deleted. @throws Fault */
  remove(caller: Caller, instances: readonly InstanceRecord[], listen: string): Planned {
    const ip = parsedAddress(listen);
    const listenAddress = formatIp(ip);
    const targets = this.store.readNow((view) => instances.flatMap((instance) => targetsOf(view, caller, instance, ip)));
    const isTheirs = (port: NetworkForwardPort): boolean => targets.some((target) => leadsTo(port, target));
    for (const { network } of targets) {
      const stored = this.forwardOf(caller, network, listenAddress);
      if (!stored?.ports.some(isTheirs)) continue;
      const { description, config, ports } = stored;
      const kept = ports.filter((port) => !isTheirs(port));
      const isUnused = kept.length === 0 && !config['target_address'];
      const change: Change = {
        text: `Stop forwarding ${ports.filter(isTheirs).map(portText).join(', ')} of ${listenAddress}`,
        ...forwardChange(caller.project, network, {
          address: listenAddress,
          before: { description, config, ports },
          after: isUnused ? null : { ports: kept },
        }),
      };
      return { changes: [change], notes: [] };
    }
    throw invalid(`No port of ${listenAddress} is forwarded to ${instances.map(({ name }) => quote(name)).join(' or ')}`);
  }

  /**
   * Closes the ports that the files of a stack have opened, except these. One of these that is open already becomes that of the files.
   * @param listen Empty: the files have no address. @throws Fault
   */
  limit(caller: Caller, stack: PlannedStack, listen: string, portTexts: readonly string[]): Planned {
    const mark = filePortDescription(stack);
    const listenAddress = listen === '' ? '' : formatIp(parsedAddress(listen));
    const wanted = portTexts.map((text) => portText(portOf(text, '')));
    const nics = this.store.readNow((view) => stack.services.flatMap(({ id }) => listPortsOfInstance(view, id)));
    const changes = [...new Set(nics.map(({ networkId }) => networkId))].flatMap((id) => {
      const own = nics.flatMap(({ networkId, ipv4, ipv6 }) => (networkId === id ? [ipv4, ipv6] : []));
      const network = { id, name: this.store.readNow((view) => findMeshById(view, id))?.name ?? '' };
      const forwards = this.store.readNow((view) => listNetworkForwards(view, id));
      return forwards.flatMap(({ listenAddress: address, description, config, ports }): Change[] => {
        const isWanted = (port: NetworkForwardPort): boolean => address === listenAddress && wanted.includes(portText(port));
        const closed = ports.filter((port) => port.description === mark && !isWanted(port));
        const adopted = ports.filter(
          (port) => port.description === '' && isWanted(port) && own.includes(canonicalValue(port.target_address)),
        );
        if (closed.length + adopted.length === 0) return [];
        this.forwardOf(caller, network, address);
        const kept = ports
          .filter((port) => !closed.includes(port))
          .map((port) => (adopted.includes(port) ? { ...port, description: mark } : port));
        const text =
          closed.length > 0
            ? `Stop forwarding ${closed.map(portText).join(', ')} of ${address}, which the files no longer have`
            : `Record that the files have ${adopted.map(portText).join(', ')} of ${address}`;
        const after = kept.length === 0 && !config['target_address'] ? null : { ports: kept };
        return [{ text, ...forwardChange(caller.project, network, { address, before: { description, config, ports }, after }) }];
      });
    });
    return { changes, notes: [] };
  }

  /** @throws Fault `forbidden`, before the caller learns anything about the address */
  private forwardOf(caller: Caller, { id, name }: Pick<NetworkRecord, 'id' | 'name'>, address: string): NetworkForwardRecord | undefined {
    return this.store.readNow((view) => {
      if (!mayRequest(view, caller, 'PUT', { ...bareObject('network', name), project: caller.project }))
        throw new Fault(
          'forbidden',
          `You may not change the forwards of network ${quote(name)}. Leave out the address, or ask an administrator`,
        );
      return listNetworkForwards(view, id).find(({ listenAddress }) => listenAddress === address);
    });
  }
}

function parsedAddress(text: string): IpAddress {
  const address = parseIp(text);
  if (address === undefined) throw invalid(`Invalid address ${quote(text)}: expected an IP address without a port or prefix`);
  return address;
}

/** In the order of the NICs' names. */
const targetsOf = (view: View, caller: Caller, { id }: InstanceRecord, { family }: IpAddress): Target[] =>
  listPortsOfInstance(view, id).flatMap((port) => {
    const address = port[`ipv${family}`];
    const mesh = findMeshById(view, port.networkId);
    return address === null || mesh === undefined ? [] : { network: loadNetwork(view, '', caller, mesh.name), address };
  });

const leadsTo = (port: NetworkForwardPort, { address }: Target): boolean => canonicalValue(port.target_address) === address;

const isForwarded = (view: View, target: Target, listen: string): boolean =>
  listNetworkForwards(view, target.network.id).some(
    ({ listenAddress, ports }) => listenAddress === listen && ports.some((port) => leadsTo(port, target)),
  );

function portOf(text: string, target_address: string): NetworkForwardPort {
  const [, listen_port, target_port = '', protocol = 'tcp'] = /^([\d,-]+)(?::([\d,-]+))?(?:\/(tcp|udp))?$/.exec(text) ?? [];
  if (listen_port === undefined) throw invalid(`Invalid port ${quote(text)}: expected a value such as 80, 443:8443 or 53/udp`);
  return { description: '', protocol, listen_port, target_port, target_address };
}

const portText = ({ listen_port, protocol }: NetworkForwardPort): string => `${listen_port}/${protocol}`;

const isSame = (a: NetworkForwardPort, b: NetworkForwardPort): boolean =>
  portText(a) === portText(b) &&
  canonicalValue(a.target_address) === canonicalValue(b.target_address) &&
  (a.target_port || a.listen_port) === (b.target_port || b.listen_port);

export const hasSamePorts = (a: ForwardContent | null, b: ForwardContent | null): boolean =>
  a === null || b === null
    ? a === b
    : a.ports.length === b.ports.length && a.ports.every((port) => b.ports.some((one) => isSame(one, port)));

export function forwardChange(
  project: string,
  { id, name }: Pick<NetworkRecord, 'id' | 'name'>,
  { address, before, after }: Omit<ForwardRecord, 'networkId'>,
): Required<Omit<Change, 'text'>> {
  const url = link(project, 'networks', name, 'forwards', address);
  const turn = (from: ForwardContent | null, to: ForwardContent | null) => (requests: Requests) => {
    if (to === null) return requests.take({ type: 'send', method: 'DELETE', url });
    if (from !== null) return requests.take({ type: 'edit', url, config: {}, fields: { ports: to.ports } });
    return requests.send('POST', link(project, 'networks', name, 'forwards'), { body: { ...to, listen_address: address } });
  };
  return { make: turn(before, after), undo: turn(after, before), record: { networkId: id, address, before, after } };
}
