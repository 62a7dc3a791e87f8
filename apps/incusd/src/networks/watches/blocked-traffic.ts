/** The sentences by which doctor, warnings, plans and starts report traffic that a different firewall drops. */
import { MANAGE_FIREWALLS_COMMAND } from '@incus/api/server/other-firewalls.js';
import type { WarningKind } from '@incus/api/server/warning-types.js';
import { quote } from '@incus/api/values/go-text.js';
import type { BlockedFlow } from '@incus/drivers/network/other-firewalls/blocked-flows.js';
import type { Flow, Traffic } from '@incus/drivers/network/other-firewalls/flow.js';

/** What a stored network, an instance or the proxy for routes needs. */
export interface Need extends Traffic {
  readonly entity?: { readonly type: 'network' | 'instance'; readonly id: number };
  /** One without an entity needs warnings of its own. */
  readonly warningFor?: (blocked: readonly BlockedFlow[]) => WarningKind;
}

export type Judged<T extends Traffic = Traffic> = T & { readonly blocked: readonly BlockedFlow[] };

const NOUNS: Readonly<Record<Flow['purpose'], string>> = {
  dhcp: 'DHCP',
  dns: 'DNS',
  outgoing: 'outgoing traffic',
  bridged: 'bridged traffic',
  tunnel: 'tunnels',
  forward: 'connections to',
  port: 'port',
  relay: 'member traffic',
  backend: 'backend traffic',
};

const NAMED_MAX = 6;

export function listed(texts: readonly string[]): string {
  const all = [...new Set(texts)];
  const shown = all.length > NAMED_MAX ? [...all.slice(0, NAMED_MAX - 1), `${all.length - NAMED_MAX + 1} more`] : all;
  return shown.length > 1 ? `${shown.slice(0, -1).join(', ')} and ${shown.at(-1)}` : shown.join('');
}

/** As `The host's firewall (ufw) drops DHCP and DNS of network "a"`. */
export function droppedText({ owner, blocked }: Judged): string {
  const firewalls = blocked.map(({ firewall, chain }) => firewall ?? `chain ${quote(chain)}`);
  const nouns = blocked.map(({ flow: { purpose, label } }) => (label === undefined ? NOUNS[purpose] : `${NOUNS[purpose]} ${label}`));
  const family = blocked.every(({ flow }) => flow.family === 6) ? ' over IPv6' : '';
  return `The host's firewall (${listed(firewalls)}) drops ${listed(nouns)} of ${owner}${family}`;
}

/** With the next step. @param member Empty outside a cluster. */
export function blockedText(judged: Judged, isManaged: boolean, member: string): string {
  const doctor = `"incus admin doctor${member && ` --target ${member}`}" lists the missing rules`;
  const wouldHelp = !isManaged && judged.blocked.some(({ firewall }) => firewall !== undefined);
  return `${droppedText(judged)}. ${doctor}${wouldHelp ? `. To let the daemon keep them, run: ${MANAGE_FIREWALLS_COMMAND}` : ''}`;
}
