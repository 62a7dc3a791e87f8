import { invalid } from '@incus/base/fault.js';
import { parseIp } from '@incus/api/values/address.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { parseProxyAddress, type ProxyAddress } from '@incus/api/devices/proxy-device.js';
import type { NatProxy, ProxySpec } from '@incus/drivers/instance/spec/proxy.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { type DeviceEntry, devicesOfType } from '../../core/device-selectors.js';
import { withoutPrefix } from '@incus/api/devices/nic-checks.js';

type Expanded = Pick<InstanceRecord, 'expandedConfig' | 'expandedDevices'>;

/** Proxies of an instance as its driver needs them. @throws Fault `invalid` naming the device */
export function proxySpecs(instance: Expanded): ProxySpec[] {
  return devicesOfType(instance.expandedDevices, 'proxy').map(([device, options]): ProxySpec => {
    if (isTrue(options['nat'])) return natProxy(instance, [device, options]);
    const isInside = !['', 'host'].includes(options['bind'] ?? '');
    return {
      kind: 'relay',
      device,
      bind: isInside ? 'instance' : 'host',
      listen: options['listen'] ?? '',
      connect: options['connect'] ?? '',
      options: [
        ...['uid', 'gid', 'mode', 'security.uid', 'security.gid'].flatMap((name) => (options[name] ? [`${name}=${options[name]}`] : [])),
        ...(isTrue(options['proxy_protocol']) ? ['proxy-protocol'] : []),
        ...(isTrue(options['connect.nic']) ? ['to-interface'] : []),
      ],
    };
  });
}

function natProxy(instance: Expanded, [device, options]: DeviceEntry): NatProxy {
  const [listen, connect] = [addressOf(device, options['listen']), addressOf(device, options['connect'])];
  const family = parseIp(listen.host)?.family ?? 4;
  const [nic, address] = fixedAddress(instance, family, connect.host) ?? [];
  if (nic === undefined || address === undefined) {
    const isAny = ['0.0.0.0', '::'].includes(connect.host);
    throw invalid(
      `Failed to start device "${device}": ${
        isAny
          ? `Instance has no static IPv${family} address assigned to be used as the connect IP`
          : `Connect IP "${connect.host}" must be one of the instance's static IPv${family} addresses`
      }`,
    );
  }
  return {
    kind: 'nat',
    device,
    protocol: listen.protocol === 'udp' ? 'udp' : 'tcp',
    family,
    listenAddress: listen.host,
    listenPorts: listen.ports,
    targetAddress: address,
    targetPorts: connect.ports,
    hostName: instance.expandedDevices[nic]?.['host_name'] ?? instance.expandedConfig[`volatile.${nic}.host_name`] ?? '',
  };
}

export function addressOf(device: string, text = ''): ProxyAddress {
  const address = parseProxyAddress(text);
  if (typeof address === 'string') throw invalid(`Failed to start device "${device}": ${address}`);
  return address;
}

/** Finds a static address of the instance. NAT to a dynamic address could reach a different instance later. */
function fixedAddress({ expandedDevices }: Expanded, family: 4 | 6, wanted: string): [nic: string, address: string] | undefined {
  for (const [nic, options] of devicesOfType(expandedDevices, 'nic')) {
    const isReachable = (options['network'] ?? '') !== '' || ['bridged', 'routed'].includes(options['nictype'] ?? '');
    const addresses = isReachable ? (options[`ipv${family}.address`] ?? '').split(',').map((text) => withoutPrefix(text.trim())) : [];
    const found = addresses.find((address) => parseIp(address) !== undefined && (wanted === address || ['0.0.0.0', '::'].includes(wanted)));
    if (found !== undefined) return [nic, found];
  }
  return undefined;
}
