import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { makeMemoryFolder } from '../../../../../test/fixtures/memory-folder.js';
import { openStore } from '../../../../../test/fixtures/store.js';
import type { Store, Tx } from '../../store/store.js';
import { restoreMemberSettings, settingsOfMember } from '../../transfer/member-settings.js';
import { insertClusterGroup } from './cluster-groups.repository.js';
import { addImageMember, recordImageMember } from '../images/images.repository.js';
import { beginMove } from '../instances/instance-moves.repository.js';
import { insertNetwork, joinNetworks } from '../networks/networks.repository.js';
import { completeJoin, getNode, insertJoiningNode, listServers, updateNode } from './nodes.repository.js';
import { defineStoragePool, insertStoragePool, insertWantedPool } from '../storage/storage-pools.repository.js';

const directory = makeMemoryFolder('incus-ts-witness-');
let store: Store;
let id: number;

function joinAs(tx: Tx, name: string, isWitness: boolean): number {
  const identity = { member: name, raftAddress: `${name}:2`, fingerprint: name, certificate: name };
  const joined = insertJoiningNode(tx, { name, address: `${name}:1`, arch: 2, schema: 19, apiExtensions: 1, identity, isWitness });
  completeJoin(tx, joined);
  return joined;
}

beforeAll(async () => {
  store = await openStore(join(directory, 'db.bin'), Date.now());
  id = await store.transaction(async (tx) => joinAs(tx, 'w', true));
  await store.transaction(async (tx) => joinAs(tx, 'server', false));
});
afterAll(async () => {
  await store.close();
  rmSync(directory, { recursive: true, force: true });
});

const pool = { name: 'pool', driver: 'dir', description: '', config: {} };

test.each<[string, (tx: Tx) => unknown]>([
  ['a new pool', (tx) => insertStoragePool(tx, id, pool)],
  ['a pending pool', (tx) => defineStoragePool(tx, { id, name: 'w' }, pool)],
  ['a pool of all members', (tx) => insertWantedPool(tx, [{ id, config: {} }], pool)],
  ['a new network', (tx) => insertNetwork(tx, 'w', { projectId: 1, name: 'net', description: '', type: 'bridge', config: {} })],
  ['the networks of a join', (tx) => joinNetworks(tx, id, [])],
  ['a new image', (tx) => addImageMember(tx, 1, 'w')],
  ['a copied image', (tx) => recordImageMember(tx, 'abc', 'w')],
  ['a move', (tx) => beginMove(tx, { instanceId: 1, targetNodeId: id, token: 'move' })],
  ['a new group', (tx) => insertClusterGroup(tx, 'group', { description: '', members: ['w'], config: {} })],
  ['the default group', (tx) => updateNode(tx, id, { ...getNode(tx, 'w'), groups: ['default'] })],
  ['the role ovn-chassis', (tx) => updateNode(tx, id, { ...getNode(tx, 'w'), roles: ['witness', 'ovn-chassis'] })],
])('a witness cannot get %s', async (_, write) => {
  await expect(store.transaction(async (tx) => write(tx))).rejects.toThrow('Cluster member "w" is a witness and holds no ');
});

test('former settings of a member that joins again do not change whether it is a witness', async () => {
  await store.transaction(async (tx) => {
    const [witness, server] = [getNode(tx, 'w'), getNode(tx, 'server')];
    restoreMemberSettings(tx, witness, { ...settingsOfMember(tx, server), roles: ['event-hub', 'ovn-chassis'] });
    restoreMemberSettings(tx, server, settingsOfMember(tx, witness));
  });
  expect(store.readNow((view) => getNode(view, 'w'))).toMatchObject({ roles: ['event-hub', 'witness'], groups: [] });
  expect(store.readNow(listServers).at(-1)).toMatchObject({ name: 'server', roles: [], groups: ['default'] });
});
