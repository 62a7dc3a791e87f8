import { adviceFor, readNftConfig } from './advice.js';
import { blockedFlows } from './blocked-flows.js';
import type { Flow } from './flow.js';
import { readFilterTables, readHostLinks } from './host-filters.js';

/** A UDP port of this host that the firewall of a different program has closed. */
export interface BlockedPort {
  readonly port: number;
  /** As `ip filter INPUT`. */
  readonly chain: string;
  /** Commands that open it. */
  readonly remedy: readonly string[];
}

/** Reads the host's firewall once. @returns Each port and chain once. */
export async function blockedPorts(flows: readonly Flow[]): Promise<BlockedPort[]> {
  if (flows.length === 0) return [];
  const nftConfig = await readNftConfig();
  const found = new Map<string, BlockedPort>();
  for (const blocked of await blockedFlows(flows, await readFilterTables(), await readHostLinks())) {
    const { chain, flow } = blocked;
    const port = flow.ports?.first ?? 0;
    found.set(`${chain} ${port}`, { port, chain, remedy: adviceFor([blocked], nftConfig).commands });
  }
  return [...found.values()];
}

/** For a host whose firewall is unknown. */
export const PORT_OPENERS = {
  ufw: (port: number) => [`ufw allow ${port}/udp`],
  firewalld: (port: number) => [`firewall-cmd --permanent --add-port=${port}/udp`, 'firewall-cmd --reload'],
} as const;
