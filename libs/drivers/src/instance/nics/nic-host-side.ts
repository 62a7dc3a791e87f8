import { join } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { addLinks } from '../../host/network/added-links.js';
import { readRecord, writeRecord } from '../../host/files/record-file.js';
import { bringUp } from '../../network/links/host-interfaces.js';
import { requireUnusedByHost } from '../../network/links/host-use.js';
import { applyNicFilter, clearNicFilters, NO_NIC_RULES } from '../../network/firewall/nic-filter.js';
import { OpenVSwitch } from '../../ovsdb/open-vswitch.js';
import { ownRules, type Ruleset } from '../../network/firewall/own-rules.js';
import { clearSourceFilters, sourceFilter } from '../../network/firewall/source-filter.js';
import type { NicSpec, SwitchPortSpec } from '../spec/nic.js';
import { mkdir, rm } from '../../host/lanes/files.js';
import { bridgeRoutes, changeBridgeRoutes, claimableRoutes, requireFreeRoutes } from './host-routes.js';
import { bindPort, bridgeOf, confirmLink, requireSwitchOptions } from './switch-ports.js';
import { releaseVlan, requireVlan } from './parent-vlans.js';
import { answerFor, claimableProxies, prepareUplink, type Proxied, proxiedBy, single, stopAnswering } from './routed-addresses.js';
import { type FunctionSettings, functionSettings, prepareFunction, restoreFunction } from './virtual-functions.js';
import {
  changePortAddress,
  describeInterface,
  describeToTake,
  holdNetwork,
  leaveNetwork,
  returnInterface,
  type TakenInterface,
} from './taken-interface.js';
import { egressGatewayOf } from '../../network/egress/egress-gateway.js';

/** The host state of a NIC that outlives its interface, such as firewall rules and routes through its bridge. */
interface Trace {
  readonly device: string;
  readonly hasRules: boolean;
  readonly parent: string | undefined;
  readonly routes: readonly string[];
  /** Port of Open vSwitch, and the address of its database. */
  readonly port?: { readonly name: string; readonly openVSwitch: string };
  /** The same on a bridge that OVN does not control. */
  readonly switchPort?: SwitchPortSpec & { readonly name: string };
  /** The source addresses that the NIC may use. */
  readonly hasSources?: boolean;
  /** The VLAN interface that is its parent. */
  readonly vlan?: string | undefined;
  /** A host interface that was moved into the instance, with its name inside. */
  readonly taken?: TakenInterface | undefined;
  readonly inner?: string;
  /** The settings of the virtual function before the instance got it. */
  readonly settings?: FunctionSettings | undefined;
  /** Proxy ARP and NDP entries. */
  readonly proxied?: readonly Proxied[];
}

const traceOf = (nic: NicSpec): Trace => ({
  device: nic.device,
  hasRules: hasRules(nic),
  parent: nic.parent,
  routes: nic.parent === undefined ? [] : nic.routes,
  ...(nic.ovnPort === undefined ? {} : { port: { name: nic.hostName, openVSwitch: nic.ovnPort.openVSwitch } }),
  ...(nic.switchPort === undefined ? {} : { switchPort: { ...nic.switchPort, name: nic.hostName } }),
  ...(nic.parentVlan === undefined ? {} : { vlan: nic.parentVlan.name }),
  ...(nic.kind === 'routed' ? { hasSources: true } : {}),
  ...(nic.routed === undefined ? {} : { proxied: proxiedBy(nic) }),
});

const isTrace = ({ hasRules, hasSources = false, routes, port, switchPort, vlan, taken, proxied = [] }: Trace): boolean =>
  (port ?? switchPort) !== undefined ||
  hasRules ||
  hasSources ||
  routes.length > 0 ||
  vlan !== undefined ||
  taken !== undefined ||
  proxied.length > 0;

const routesOf = (traces: readonly Trace[]): Set<string> => new Set(traces.flatMap(({ routes }) => routes));

const hasRules = ({ rules }: NicSpec): boolean => rules !== undefined && rules !== NO_NIC_RULES;

/**
 * Manages the firewall rules and routes on the host for the NICs of one instance.
 *
 * Each of them is recorded in the run directory before it is created, so any daemon can remove it when the instance stops.
 */
export class NicHostSide {
  private readonly file: string;
  /** A file that keeps the network namespace alive while it holds interfaces of the host. */
  private readonly network: string;

  constructor(
    private readonly runDir: string,
    private readonly key: string,
  ) {
    this.file = join(runDir, key, 'interfaces.json');
    this.network = join(runDir, key, 'network');
  }

  /** Call before the interfaces exist, so that no packet passes without its rules. The caller adds ports of Open vSwitch. */
  async prepare(nics: readonly NicSpec[]): Promise<void> {
    await this.record(nics);
    for (const nic of nics) await this.appear(nic);
    // Record again, now that the interfaces can be described.
    if (nics.some((nic) => nic.kind === 'physical' && nic.parentVlan !== undefined)) await this.record(nics);
  }

  /** Call when the instance runs. */
  async started(nics: readonly NicSpec[], pid: number): Promise<void> {
    if (nics.some(({ kind }) => kind === 'physical')) await holdNetwork(pid, this.network);
    for (const nic of nics) await confirmLink(nic);
  }

  /** Creates what a new NIC needs on the host. */
  private async appear(nic: NicSpec): Promise<void> {
    requireSwitchOptions(nic);
    if (nic.parentVlan !== undefined) await requireVlan(nic.parentVlan);
    if (nic.kind === 'ipvlan') await requireIpvlan(nic);
    if (nic.kind === 'macvlan' || nic.kind === 'ipvlan')
      for (const link of [nic.parentVlan?.parent, nic.parent]) if (link !== undefined) await bringUp(link);
    await requireFreeRoutes(nic);
    if (nic.kind === 'physical' && describeInterface(nic.parent ?? '') === undefined)
      throw invalid(`Parent device '${nic.parent}' doesn't exist`);
    if (nic.kind === 'physical') await requireUnusedByHost(nic.parent ?? '');
    if (nic.virtualFunction !== undefined) await prepareFunction(nic.parent ?? '', nic.virtualFunction, nic.hwaddr);
    if (nic.portAddress !== undefined) await changePortAddress(nic.parent ?? '', nic.portAddress);
    if (nic.routed !== undefined) await prepareUplink(nic.routed);
    if (nic.kind === 'routed') await ownRules.write(sourceRules(this.key, nic));
    if (nic.rules !== undefined) await applyNicFilter({ ...nic, ...nic.rules, instanceKey: this.key });
    await this.applyEgress(nic);
    await this.changeRoutes(undefined, nic);
    await answerFor(proxiedBy(nic));
  }

  /** Records everything that may exist. During an update, pass both the old and the new NICs. */
  async record(nics: readonly NicSpec[]): Promise<void> {
    const recorded = await this.traces();
    const known = new Map(recorded.map((trace) => [trace.device, trace]));
    const [routes, proxied] = [routesOf(recorded), recorded.flatMap((trace) => trace.proxied ?? [])];
    // Routes and proxy entries that the host has already are not recorded, and so never deleted.
    const claimed = async (trace: Trace): Promise<Trace> => ({
      ...trace,
      routes: await claimableRoutes(trace.routes, routes),
      ...(trace.proxied === undefined ? {} : { proxied: await claimableProxies(trace.proxied, proxied) }),
    });
    const described = async (nic: NicSpec): Promise<Trace> => {
      if (nic.kind !== 'physical') return claimed(traceOf(nic));
      const { parent = '', virtualFunction } = nic;
      const before = known.get(nic.device);
      const isKnown = before?.taken?.name === parent;
      const settings = isKnown ? before.settings : virtualFunction && (await functionSettings(virtualFunction.parent, parent));
      return { ...traceOf(nic), inner: nic.name, taken: isKnown ? before.taken : await describeToTake(parent), settings };
    };
    const traces = (await Promise.all(nics.map(described))).filter(isTrace);
    if (traces.length === 0) return recorded.length === 0 ? undefined : rm(this.file, { force: true });
    await mkdir(join(this.file, '..'), { recursive: true, mode: 0o700 });
    await writeRecord(this.file, traces);
  }

  async change(before: NicSpec | undefined, after: NicSpec | undefined): Promise<void> {
    if (before === undefined && after !== undefined) return this.appear(after);
    if (before !== undefined && after === undefined)
      return this.forget((await this.traces()).filter(({ device }) => device === before.device));
    if (after !== undefined) requireSwitchOptions(after);
    if (after !== undefined) await requireFreeRoutes(after, before);
    const device = after?.device ?? before?.device ?? '';
    if (JSON.stringify(before?.rules) !== JSON.stringify(after?.rules) || before?.hostName !== after?.hostName) {
      if (after !== undefined && hasRules(after))
        await applyNicFilter({ ...after, ...(after.rules ?? NO_NIC_RULES), instanceKey: this.key });
      else if (before?.rules !== undefined) await clearNicFilters([{ instanceKey: this.key, device }]);
      if (after !== undefined) await this.applyEgress(after);
    }
    await this.changeRoutes(before, after);
    if (JSON.stringify(before?.ovnPort) === JSON.stringify(after?.ovnPort) && before?.hostName === after?.hostName) return;
    if (before?.ovnPort !== undefined) await new OpenVSwitch({ addresses: before.ovnPort.openVSwitch }).detach(before.hostName);
    if (after !== undefined) await bindPort(after);
  }

  /** Call when the NIC's bridge was created again: routes disappear with their interface. */
  restoreRoutes(nic: NicSpec): Promise<void> {
    return this.changeRoutes(undefined, nic);
  }

  /** The proxy ARP and NDP entries that were added for the NICs. */
  async proxies(): Promise<Proxied[]> {
    return (await this.traces()).flatMap(({ proxied = [] }) => proxied);
  }

  /** Safe to repeat, also if nothing was set up. */
  async clear(): Promise<void> {
    const traces = await this.traces();
    await this.forget(traces);
    await leaveNetwork(this.network);
    await rm(this.file, { force: true });
    for (const { vlan } of traces) if (vlan !== undefined) await releaseVlan(vlan, this.runDir);
  }

  private applyEgress({ device, hostName, hwaddr, rules }: NicSpec): Promise<void> {
    const gateway = egressGatewayOf(this.runDir);
    const nic = { instanceKey: this.key, device, hostName, hwaddr };
    return rules?.egress === undefined ? gateway.detach(nic) : gateway.attach({ ...nic, ...rules.egress });
  }

  private async changeRoutes(before: NicSpec | undefined, after: NicSpec | undefined): Promise<void> {
    const [had = [], wanted = []] = [before, after].map((nic) => nic && bridgeRoutes(nic));
    if (had.length + wanted.length > 0) await changeBridgeRoutes(had, wanted, routesOf(await this.traces()));
  }

  private async traces(): Promise<Trace[]> {
    return (await readRecord<Trace[]>(this.file)) ?? [];
  }

  private async forget(traces: readonly Trace[]): Promise<void> {
    for (const { port } of traces) if (port !== undefined) await new OpenVSwitch({ addresses: port.openVSwitch }).detach(port.name);
    for (const { switchPort } of traces)
      if (switchPort !== undefined) await bridgeOf(switchPort).removeNic(switchPort.name, switchPort.instanceKey);
    for (const { taken, inner = '', settings } of traces) {
      if (taken === undefined) continue;
      await returnInterface(taken, this.network, inner);
      if (settings !== undefined) await restoreFunction(settings);
    }
    const limited = new Set(traces.filter((trace) => trace.hasSources === true).map((trace) => trace.device));
    await clearSourceFilters([...limited].map((device) => ({ instanceKey: this.key, device })));
    await stopAnswering(traces.flatMap(({ proxied = [] }) => proxied));
    const filtered = new Set(traces.filter((trace) => trace.hasRules).map((trace) => trace.device));
    for (const device of filtered) await egressGatewayOf(this.runDir).detach({ instanceKey: this.key, device });
    await clearNicFilters([...filtered].map((device) => ({ instanceKey: this.key, device })));
    await changeBridgeRoutes(
      traces.flatMap(({ parent, routes }) => routes.map((route) => ({ route, dev: parent ?? '' }))),
      [],
      routesOf(traces),
    );
  }
}

/** The source addresses that the host accepts from the instance. */
const sourcesOf = ({ routed }: NicSpec): string[] => (routed === undefined ? [] : [...routed.addresses.map(single), ...routed.routes]);

export const sourceRules = (instanceKey: string, nic: NicSpec): Ruleset => sourceFilter({ ...nic, instanceKey, sources: sourcesOf(nic) });

/** LXC would only report that it cannot create the interface. @throws Fault `internal` naming the kernel module */
async function requireIpvlan({ parent = '', mode = 'l3s' }: NicSpec): Promise<void> {
  const trial = `ipv${process.pid}`;
  await addLinks([`link add link ${parent} name ${trial} type ipvlan mode ${mode}`, `link delete ${trial}`]);
}
