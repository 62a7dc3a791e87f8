/**
 * Rules that let the TCP connections of a forward outlast a move of its address together with its targets. The new member has no
 * translation for them, and makes it from the first packet of either side.
 */
import { formatCidr, formatIp, type IpAddress } from '../addresses/ip-address.js';
import { joinHostPort } from '@incus/base/host-port.js';
import { portRangeText } from '@incus/api/values/port-range.js';
import { planForward, translationsOf } from '../firewall/forward-rules.js';
import type { MeshPlan } from './mesh-plan.js';

/** A NAT chain sees only packets of connections that the host does not know. */
const IS_OPEN = 'tcp flags & syn == 0';

/** For the postrouting hook, before a connection gets this member's address as its source. */
export function followingLines({ spec, settings, bridge }: MeshPlan): string[] {
  const { following = [], localTargets = [] } = spec.mesh?.listeners ?? {};
  const forwards = (spec.forwards ?? []).filter(({ listenAddress }) => following.includes(listenAddress));
  return forwards.flatMap((forward) => {
    const { listen, target: whole, ports } = planForward({}, forward);
    const [ip, family] = listen.family === 4 ? ['ip', settings.ipv4] : ['ip6', settings.ipv6];
    if (family === undefined) return [];
    const address = formatIp(listen);
    const from = (target: IpAddress): string =>
      `iifname "${bridge}" ${ip} saddr ${formatIp(target)} ${ip} daddr != ${formatCidr(family.subnet)} ${IS_OPEN}`;
    const ofPorts = ports.flatMap((map) =>
      (map.protocol === 'tcp' ? translationsOf(map) : []).map(([range, port]) =>
        port === undefined
          ? `${from(map.target)} tcp sport ${portRangeText(range)} snat ${ip} to ${address}`
          : `${from(map.target)} tcp sport ${port} snat ${ip} to ${joinHostPort(address, range.first)}`,
      ),
    );
    const isAway = [whole, ...ports.map(({ target }) => target)].some((one) => one !== undefined && !localTargets.includes(formatIp(one)));
    return [
      // With this member as its source, the target would reset the connection. The client sends the packet again.
      ...(isAway ? [`ct status dnat ct original ${ip} daddr ${address} ${IS_OPEN} drop`] : []),
      ...ofPorts,
      ...(whole === undefined ? [] : [`${from(whole)} snat ${ip} to ${address}`]),
    ];
  });
}
