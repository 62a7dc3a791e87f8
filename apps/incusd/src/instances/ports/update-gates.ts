import { Inject, Injectable } from '@nestjs/common';
import { withoutPrefix } from '@incus/api/devices/nic-checks.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { listPortsOfInstance } from '@incus/db/repositories/networks/mesh.repository.js';
import { listNetworks } from '@incus/db/repositories/networks/networks.repository.js';
import { type GatedInstance, listGatedInstances } from '@incus/db/repositories/stacks/stack-gates.repository.js';
import type { Commit, Store, View } from '@incus/db/store/store.js';
import { networkOf, parseCidr, parseIp } from '@incus/drivers/network/addresses/ip-address.js';
import { type GatedTraffic, gateScript, hasGateRules, writeGates } from '@incus/drivers/network/firewall/gate-rules.js';
import { clock } from '../../core/clock.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { StoreOf } from '../../core/store.port.js';
import { networkFinder } from '../../networks/core/network-devices.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { isWildcard, listensBesideDns } from '../devices/proxy/listen-addresses.js';
import { publishedPorts } from '../devices/proxy/published-ports.js';
import { type NetworkOf, nicsOf } from './instance-flows.js';

const RETRY_MS = 2_000;
/** The rules outlast their daemon by at least this, which is the time in which a recovery still restores data. */
const LIFE_MS = 15 * 60_000;
const RENEW_MS = 5 * 60_000;

/** While a gate is closed, these decide its instances, ports and addresses, and when it opens. */
const FOLLOWED = /^(workflows|instances|instances_devices_config|mesh_ports)$/;

/** Closes the routes, ports and forwards of the services that wait for the verdict of an update, on this member (decision 138). */
@Injectable()
export class UpdateGates {
  private readonly passes = new Loop(
    () => this.pass(),
    (err) => {
      this.log.warn({ err }, 'could not close or open the ports of a stack for its update; retrying');
      this.passes.cancel();
      this.passes.after(RETRY_MS);
    },
  );
  private gated: readonly GatedInstance[] = [];
  /** The rules in the kernel. Undefined until the first pass. */
  private script: string | undefined;
  private unwatch = (): void => undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Settings private readonly settings: Settings,
    @Log private readonly log: Log,
  ) {}

  /** Call before routes are served, and before any instance starts. */
  start(): void {
    const concerns = ({ changes }: Commit): boolean =>
      changes.some(({ table }) => table === 'applied_sets' || (this.gated.length > 0 && FOLLOWED.test(table)));
    this.unwatch = this.store.watch((commit) => void (concerns(commit) && this.follow()), { onGap: () => this.follow() });
    this.runtime.untilGated = async (id) => void (this.gated.some(({ instance }) => instance.id === id) && (await this.passes.now()));
    this.follow();
  }

  /** The rules stay, because the next daemon rolls the update back. */
  stop(): Promise<void> {
    this.unwatch();
    return this.passes.stop();
  }

  private follow(): void {
    const before = this.runtime.withClosedRoutes;
    this.gated = this.store.readNow(listGatedInstances);
    const after = new Set(this.gated.flatMap(({ instance, hasOpenRoutes }) => (hasOpenRoutes ? [] : instance.id)));
    this.runtime.withClosedRoutes = after;
    for (const id of [...before, ...after]) if (before.has(id) !== after.has(id) && this.runtime.isRunning(id)) this.runtime.tellChange(id);
    void this.passes.now();
  }

  private async pass(): Promise<void> {
    if (this.settings.fake) return;
    const untilMs = Math.ceil(clock.nowMs() / RENEW_MS) * RENEW_MS + LIFE_MS;
    const script =
      this.gated.length === 0
        ? ''
        : gateScript(
            this.store.readNow((view) => this.traffic(view)),
            untilMs / 1000,
          );
    if (this.script === undefined && script === '' && !(await hasGateRules())) this.script = '';
    if (script !== this.script) await writeGates(script);
    this.script = script;
    if (script !== '') this.passes.after(RENEW_MS);
  }

  private traffic(view: View): GatedTraffic[] {
    const finder = networkFinder(view, listNetworks(view, '', undefined));
    return this.gated.map(({ instance }) => ({ relays: this.relaysOf(instance), ...reachOf(view, instance, finder) }));
  }

  /** A program of the host may have the port of a stopped instance, and the DNS servers of networks have port 53. */
  private relaysOf({ id, expandedDevices }: InstanceRecord): GatedTraffic['relays'] {
    if (!this.runtime.isRunning(id) && !/start$/.test(this.runtime.activity(id) ?? '')) return [];
    return publishedPorts(expandedDevices)
      .filter(({ options }) => !isTrue(options['nat']) && !listensBesideDns(options))
      .map((ports) => ({ ...ports, address: isWildcard(ports.address) ? undefined : parseIp(ports.address) }));
  }
}

function reachOf(view: View, instance: InstanceRecord, finder: NetworkOf): Omit<GatedTraffic, 'relays'> {
  const nics = nicsOf(instance, finder).filter(({ network }) => network !== undefined);
  const keys = ['ipv4.address', 'ipv6.address'];
  const fixed = nics.flatMap(({ options }) => keys.map((key) => withoutPrefix(options[key] ?? '')));
  const allocated = listPortsOfInstance(view, instance.id).flatMap(({ ipv4, ipv6 }) => [ipv4 ?? '', ipv6 ?? '']);
  return {
    addresses: [...new Set([...fixed, ...allocated])].flatMap((text) => parseIp(text) ?? []),
    subnets: nics.flatMap(({ network }) => keys.flatMap((key) => parseCidr(network?.config[key] ?? '') ?? [])).map(networkOf),
  };
}
