/** What the proxy does with a connection before it reads anything. */
import { addressAcl, CONNECTIONS_MAX, type ProxyShape } from './config-words.js';

/** Above each share of all connections, a network that has more than so many gets no further one. */
const RESERVES = [
  { share: 0.8, each: 200 },
  { share: 0.95, each: 20 },
];

export const SOURCES_TABLE = 'stick-table type ipv6 size 100k expire 1m store conn_cur';

/** Sources are counted by network, because a guest can take any address of its own. */
export function connectionRules({ settings, members, passesTls, filesMax }: ProxyShape): string[] {
  const capacity = Math.min(CONNECTIONS_MAX, filesMax / (passesTls ? 4 : 2));
  return [
    ...addressAcl('trusted', 'src', settings.trustedProxies ?? []),
    ...addressAcl('member', 'src', members),
    ...(settings.proxyProtocol ? ['tcp-request connection expect-proxy layer4 if trusted !member'] : []),
    'tcp-request connection accept if trusted',
    'tcp-request connection track-sc2 src table sources if member',
    'tcp-request connection track-sc2 src,ipmask(16,48) table sources',
    ...RESERVES.map(
      ({ share, each }) => `tcp-request connection reject if { fe_conn gt ${Math.floor(share * capacity)} } { sc2_conn_cur gt ${each} }`,
    ),
  ];
}
