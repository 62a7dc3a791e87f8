/** Go programs connect to loopback addresses past their proxy. So the firewall lets the user `proxied` reach only the proxies' ports. */
import { USERS } from '../programs/confinement.js';
import { applyNft } from './nft.js';

const TABLE = 'inet incus';

/** Any state of the firewall will do, because it may have been flushed. */
const declarations = (): string[] => [
  `add table ${TABLE}`,
  `add set ${TABLE} proxied_ports { type inet_service; }`,
  `add chain ${TABLE} proxied { type filter hook output priority -5; policy accept; }`,
  `flush chain ${TABLE} proxied`,
  `add rule ${TABLE} proxied meta skuid ${USERS.proxied} ip daddr 127.0.0.1 tcp dport @proxied_ports accept`,
  `add rule ${TABLE} proxied meta skuid ${USERS.proxied} reject`,
];

/** @throws Fault if the firewall cannot be changed */
export async function withProxyPort<T>(port: number, work: () => Promise<T>): Promise<T> {
  const element = (verb: string): string => `${verb} element ${TABLE} proxied_ports { ${port} }`;
  const apply = (...lines: string[]): Promise<void> => applyNft(`${[...declarations(), ...lines].join('\n')}\n`);
  await apply(element('add'));
  try {
    return await work();
  } finally {
    await apply(element('add'), element('delete'));
  }
}
