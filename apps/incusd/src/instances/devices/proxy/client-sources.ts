/** `connect.source=client`: NAT takes the IPv4 clients from outside the host, and the relay all others. */
import { withoutPrefix } from '@incus/api/devices/nic-checks.js';
import type { ProxyAddress } from '@incus/api/devices/proxy-device.js';
import { parseIp } from '@incus/api/values/address.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { listPortsOfInstance } from '@incus/db/repositories/networks/mesh.repository.js';
import type { View } from '@incus/db/store/store.js';
import { inRouteOrder } from '@incus/drivers/instance/spec/default-route.js';
import type { ContainerSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { NatProxy, ProxySpec, RelayedProxy } from '@incus/drivers/instance/spec/proxy.js';
import type { Flow } from '@incus/drivers/network/other-firewalls/flow.js';
import type { FirewallJudge } from '../../../networks/watches/firewall-judge.js';
import { addressesBesideDns, isWildcard, listensBesideDns } from './listen-addresses.js';
import { addressOf } from './proxy-specs.js';
import { publishedPorts } from './published-ports.js';

export const keepsClientSource = (device: ConfigMap): boolean => device['type'] === 'proxy' && Boolean(device['connect.source']);

/** NAT would lead past the host's input rules. So the relay takes all clients of a port that those rules close for anybody. */
export async function devicesWithoutNat(judge: Pick<FirewallJudge, 'admitsEveryone'>, devices: DevicesMap): Promise<string[]> {
  const denied: string[] = [];
  for (const [name, device] of Object.entries(devices).filter(([, one]) => keepsClientSource(one))) {
    const flows = publishedPorts({ [name]: device }).map(({ protocol, address, first, last }): Flow => {
      const destination = isWildcard(address) ? undefined : address;
      return { purpose: 'port', family: 4, hook: 'input', state: 'new', protocol, ports: { first, last }, destination };
    });
    if (!(await judge.admitsEveryone(flows))) denied.push(name);
  }
  return denied;
}

/** @param spec Has its NICs and its proxies. @param denied See {@link devicesWithoutNat}. @throws Fault `invalid` naming the device */
export function withClientSources(view: View, spec: ContainerSpec, instance: InstanceRecord, denied: readonly string[]): ContainerSpec {
  const proxies = spec.proxies.flatMap((proxy): ProxySpec[] => {
    const options = instance.expandedDevices[proxy.device] ?? {};
    if (proxy.kind !== 'relay' || !options['connect.source']) return [proxy];
    const listen = addressOf(proxy.device, proxy.listen);
    const relays = listensBesideDns(options) ? addressesBesideDns(view).map((address) => relayAt(proxy, listen, address)) : [proxy];
    const isFromOutside = isWildcard(listen.host) || (parseIp(listen.host)?.family === 4 && !listen.host.startsWith('127.'));
    const nat = isFromOutside ? natOf(view, spec, instance, proxy) : [];
    return denied.includes(proxy.device) ? relays : [...relays, ...nat];
  });
  return { ...spec, proxies };
}

const relayAt = (proxy: RelayedProxy, { protocol, ports }: ProxyAddress, address: string): RelayedProxy => ({
  ...proxy,
  ...{ device: `${proxy.device}@${address}`, listen: `${protocol}:${address}:${ports.join(',')}` },
});

/** The replies follow the default route, so the target is the NIC that has it. */
function natOf(view: View, spec: ContainerSpec, instance: InstanceRecord, { device, ...proxy }: RelayedProxy): NatProxy[] {
  const nic = inRouteOrder(spec.nics).find(({ mesh, addressing }) => mesh?.isEnclosed !== true && addressing?.ipv4.gateway !== 'none');
  // No reply would reach a client.
  if (nic === undefined && spec.nics.length > 0) return [];
  const configured = withoutPrefix(instance.expandedDevices[nic?.device ?? '']?.['ipv4.address'] ?? '');
  const allocated = listPortsOfInstance(view, instance.id).find((port) => port.device === nic?.device)?.ipv4;
  const targetAddress = parseIp(configured) === undefined ? allocated : configured;
  if (nic?.parent === undefined || !instance.expandedDevices[nic.device]?.['network'] || !targetAddress)
    throw invalid(
      `Failed to start device ${quote(device)}: connect.source needs a first NIC with an IPv4 address on a mesh network, or with ipv4.address on a managed bridge. Add one, or unset connect.source`,
    );
  const [listen, connect] = [addressOf(device, proxy.listen), addressOf(device, proxy.connect)];
  const from = { listenAddress: isWildcard(listen.host) ? '0.0.0.0' : listen.host, listenPorts: listen.ports };
  const to = { targetAddress, targetPorts: connect.ports, hostName: nic.hostName };
  return [{ kind: 'nat', device, protocol: listen.protocol === 'udp' ? 'udp' : 'tcp', family: 4, ...from, ...to, isOutsideOnly: true }];
}
