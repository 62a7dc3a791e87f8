import { invalid } from '@incus/base/fault.js';
import { isTrue, listItems, quote } from '@incus/api/values/go-text.js';
import { inRange, isBool, optional } from '@incus/api/values/value-checks.js';
import { portCount, type PortRange } from '@incus/api/values/port-range.js';
import { contains, type IpAddress, networkOf, parseCidr, parseIp } from '../addresses/ip-address.js';
import { parsePorts, repeatedPort } from '../addresses/port-ranges.js';
import type { OvnLoadBalancer } from './ovn-network.js';
import { type KeyRules, safe } from '@incus/api/values/key-rules.js';

const seconds = inRange(0, 4294967295);

const CONFIG: KeyRules = {
  healthcheck: safe(optional(isBool)),
  'healthcheck.failure_count': safe(seconds),
  'healthcheck.interval': safe(seconds),
  'healthcheck.success_count': safe(seconds),
  'healthcheck.timeout': safe(seconds),
};

/** @param network Configuration of the network, whose subnets the backends are in. @throws Fault `invalid` with Incus' message. */
export function checkBalancer(
  network: Readonly<Record<string, string>>,
  listen: IpAddress,
  { config, backends, ports }: Pick<OvnLoadBalancer, 'config' | 'backends' | 'ports'>,
): void {
  for (const [key, value] of Object.entries(config)) {
    if (key.startsWith('user.')) continue;
    const check = Object.hasOwn(CONFIG, key) ? CONFIG[key] : undefined;
    const error = check === undefined ? `Invalid option ${quote(key)}` : check(value);
    if (error !== undefined) throw invalid(error);
  }
  const counts = new Map<string, number>();
  backends.forEach((backend, index) => {
    if (/\s/u.test(backend.name)) throw invalid(`Name cannot contain white space in backend specification ${index}`);
    if (counts.has(backend.name)) throw invalid(`Duplicate name ${quote(backend.name)} in backend specification ${index}`);
    const target = parseIp(backend.target_address);
    const named = quote(backend.name);
    if (target === undefined) throw invalid(`Invalid target address for backend ${named}`);
    if (target.family !== listen.family) throw invalid(`Cannot mix IP versions in listen address and backend ${named} target address`);
    const subnet = parseCidr(network[`ipv${listen.family}.address`] ?? '');
    if (subnet === undefined || !contains(networkOf(subnet), target))
      throw invalid(`Target address is not within the network subnet for backend ${named}`);
    counts.set(
      backend.name,
      portCount(portsOf(backend.target_port, `Invalid backend port specification 0 in backend specification ${index}`)),
    );
  });
  checkPorts(ports, counts);
}

function checkPorts(ports: OvnLoadBalancer['ports'], counts: ReadonlyMap<string, number>): void {
  const listens = ports.map(({ protocol, listen_port: list, target_backend: names }, index) => {
    const at = `port specification ${index}`;
    if (protocol !== 'tcp' && protocol !== 'udp') throw invalid(`Invalid port protocol in ${at}, protocol must be one of: tcp, udp`);
    if (listItems(list).length === 0) throw invalid(`Missing listen port in ${at}`);
    const listen = portsOf(list, `Invalid listen port in ${at}`);
    const listenCount = portCount(listen);
    for (const name of names) {
      const count = counts.get(name);
      if (count === undefined) throw invalid(`Invalid target backend name ${quote(name)} in ${at}`);
      if (count > 1 && count !== listenCount)
        throw invalid(`Mismatch of listen port(s) and target port(s) count for backend ${quote(name)} in ${at}`);
    }
    return { protocol, listen };
  });
  const twice = repeatedPort(listens);
  if (twice !== undefined)
    throw invalid(`Duplicate listen port ${twice.port} for protocol ${quote(twice.protocol)} in port specification ${twice.index}`);
}

function portsOf(list: string, failed: string): readonly PortRange[] {
  const ports = parsePorts(list);
  if (typeof ports === 'string') throw invalid(`${failed}: ${ports}`);
  return ports;
}

/** A health check is a row of its own, which costs about as much as this many targets. */
const CHECK_SIZE = 4;

/** How many targets OVN is given for a load balancer: one for each listen port and backend. */
export function balancerSize({ config, ports }: Pick<OvnLoadBalancer, 'config' | 'ports'>): number {
  const checks = isTrue(config['healthcheck']) ? CHECK_SIZE : 0;
  return ports.reduce((sum, { listen_port: list, target_backend: names }) => {
    const listen = parsePorts(list);
    return sum + (typeof listen === 'string' ? 0 : portCount(listen) * (names.length + checks));
  }, 0);
}
