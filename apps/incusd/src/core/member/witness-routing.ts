import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import type { Caller } from '../access/caller.js';

/** Collections whose requests may need the drivers or files of a host, each with the words for its objects. */
const OF_SERVERS: ReadonlyMap<string, string> = new Map([
  ['images', 'images'],
  ['storage-pools', 'storage pools'],
  ['networks', 'networks'],
  ['network-acls', 'networks'],
  ['network-address-sets', 'networks'],
  ['network-allocations', 'networks'],
  ['network-integrations', 'networks'],
  ['network-zones', 'networks'],
  ['x-backup-recovery', 'backups'],
  ['x-backup-repositories', 'backups'],
  ['profiles', 'instances'],
  ['projects', 'instances'],
]);

/** @returns The objects for which a request needs a server, or undefined if a witness can answer it. */
export function objectsOfServer(method: string, collection: string, name: string | undefined): string | undefined {
  const isOfInstances = collection === 'x-protection' || (collection === 'instances' && (name ?? '') === '');
  return method === 'POST' && isOfInstances ? 'instances' : OF_SERVERS.get(collection);
}

/** The server to which a witness passes such a request: always the same one while that is in service, because it keeps image tokens. */
export function serverForWitness(nodes: readonly NodeRecord[], isAvailable: (node: NodeRecord) => boolean): NodeRecord | undefined {
  const servers = nodes.filter((node) => node.state !== 'pending' && !isWitness(node));
  const available = servers.filter(isAvailable);
  return available.find((node) => node.state === 'created') ?? available[0] ?? servers[0];
}

/** Whether another member has chosen this one for a request. A witness has not: it passes on its client's request as a whole. */
export const isRoutedHere = ({ identity }: Caller, peers: { others(): readonly NodeRecord[] }): boolean =>
  identity.kind === 'member' && !peers.others().some((node) => isWitness(node) && node.identity?.fingerprint === identity.fingerprint);
