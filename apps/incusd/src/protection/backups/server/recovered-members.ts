/** Gives new members what the lost ones of their names had. */
import { invalid } from '@incus/base/fault.js';
import { joinHostPort, parseHostPort } from '@incus/base/host-port.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { type Item, type LostMember, updateRecoveryItem } from '@incus/db/repositories/backups/backup-recovery.repository.js';
import { findNode, getNode, listServers, type NodeRecord, updateNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { putOwnContent } from '@incus/db/transfer/member-content.js';
import { restoreMemberSettings } from '@incus/db/transfer/member-settings.js';
import type { StoredObject } from '@incus/db/transfer/stored-objects.js';

const LISTENER_KEY = /^core\.\w+_address$/;
const DEFAULT_PORT = 8443;

export function joinedNode(view: View, name: string): NodeRecord | undefined {
  const node = findNode(view, name);
  return node?.state === 'pending' ? undefined : node;
}

/** @throws Fault `invalid` */
export function checkMoves(view: View, moves: ConfigMap): void {
  const servers = listServers(view).flatMap(({ name, identity }) => (identity === undefined ? [] : [name]));
  for (const [from, to] of Object.entries(moves)) {
    if (servers.includes(from)) throw invalid(`Cannot move from ${quote(from)}: that member is back`);
    if (!servers.includes(to)) throw invalid(`Cannot move to ${quote(to)}: no member of that name can hold instances`);
  }
}

/** Restores its part of the cluster database, if it has joined or has an heir. Safe to repeat. */
export async function recoverMember(store: Store, lost: Item<LostMember>, heir: string | undefined): Promise<void> {
  const joined = store.readNow((view) => joinedNode(view, lost.name));
  const node = joined ?? store.readNow((view) => joinedNode(view, heir ?? ''));
  if (node === undefined || (lost.state !== 'pending' && heir === undefined)) return;
  if (lost.state === 'pending') await putOwnContent(store, { own: lost.forwards as readonly StoredObject[] }, node.id);
  await store.transaction(async (tx) => {
    if (heir !== undefined) return updateRecoveryItem(tx, { ...lost, heir, state: 'done' });
    const { restricted } = restoreMemberSettings(tx, node, { ...lost.settings, name: lost.name, grants: [] });
    // The groups and the projects that may use them are from the same database, so no right is given that was taken away.
    const now = getNode(tx, node.name);
    const groups = lost.settings.groups.filter((group) => now.groups.includes(group) || restricted.includes(group));
    if (restricted.length > 0) updateNode(tx, node.id, { ...now, groups });
    updateRecoveryItem(tx, { ...lost, state: 'restored' });
  });
}

/** @returns `host:port`. Undefined for a wildcard, or for no address. */
export function concreteAddress(text = ''): string | undefined {
  const { host, port } = parseHostPort(text, DEFAULT_PORT);
  return ['', '*', '0.0.0.0', '::'].includes(host) ? undefined : joinHostPort(host, port);
}

/** A member's own settings for the server at `address`: listeners at the lost member's IP address move to the new one. */
export function configAt({ config, address: lostAddress }: Pick<LostMember, 'config' | 'address'>, address: string): ConfigMap {
  const [from, to] = [lostAddress, address].map(concreteAddress).map((one) => one && parseHostPort(one).host);
  const moved = (value: string): string => {
    const { host, port } = parseHostPort(value);
    if (host !== from || to === undefined || to === from) return value;
    return port === 0 ? to : joinHostPort(to, port);
  };
  // A member has these from its join.
  const isOfJoin = (key: string, value: string): boolean =>
    key === 'cluster.https_address' || (key === 'core.https_address' && concreteAddress(value) === (config['cluster.https_address'] ?? ''));
  return Object.fromEntries(
    Object.entries(config)
      .filter(([key, value]) => !isOfJoin(key, value))
      .map(([key, value]) => [key, LISTENER_KEY.test(key) ? moved(value) : value]),
  );
}
