import { mkdtempSync, rmSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { afterAll, beforeAll, beforeEach, expect, test } from '@jest/globals';
import { writeServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { OpenFgaServer } from '../../../../../../test/fixtures/openfga-server.js';
import { openStore } from '../../../../../../test/fixtures/store.js';
import type { ObjectRef } from '../entitlements.js';
import { OpenFgaRights } from './openfga-rights.js';

const folder = mkdtempSync(join(tmpdir(), 'incus-ts-openfga-'));
const openFga = new OpenFgaServer();
let store: Store;
let rights: OpenFgaRights;
let nowMs = 0;
beforeAll(async () => {
  await openFga.start();
  store = await openStore(join(folder, 'db.bin'));
  await store.transaction(async (tx) => writeServerConfig(tx, openFga.config));
  rights = new OpenFgaRights(store, () => nowMs);
});
afterAll(async () => {
  await openFga.stop();
  // Ends its timer.
  await store.transaction(async (tx) => writeServerConfig(tx, { 'openfga.api.url': '' }));
  await store.close();
  rmSync(folder, { recursive: true });
});
beforeEach(() => {
  openFga.tuples = ['alice', 'bob'].map((name) => ({ user: `user:${name}`, relation: 'user', object: 'project:web' }));
  nowMs += 3_600_000;
});

/** A connection that was upgraded, such as a console. */
async function open(name: string): Promise<PassThrough> {
  const socket = new PassThrough();
  await rights.admit(name, { socket, method: 'GET', url: '/1.0/events' } as unknown as IncomingMessage, undefined);
  return socket;
}

test('a right that is taken away ends the connections of that person, and of nobody else', async () => {
  const [alice, bob] = [await open('alice'), await open('bob')];
  openFga.tuples = [
    { user: 'user:alice', relation: 'viewer', object: 'project:web' },
    { user: 'user:bob', relation: 'operator', object: 'project:web' },
  ];
  await rights.check();
  expect([alice.destroyed, bob.destroyed]).toEqual([true, false]);
  bob.destroy();
});

test('connections outlive a short outage of OpenFGA, but not a long one', async () => {
  const alice = await open('alice');
  openFga.isOverloaded = true;
  nowMs += 30_000;
  await rights.check();
  expect(alice.destroyed).toBe(false);
  await expect(rights.learn('alice', { url: '/1.0' })).rejects.toThrow('answered 429');
  nowMs += 30_000;
  await rights.check();
  expect(alice.destroyed).toBe(true);
  openFga.isOverloaded = false;
});

const instance = (name: string): ObjectRef => ({ type: 'instance', project: 'db', name });

/** @returns How many calls to OpenFGA it takes to judge a request. */
async function callsFor(name: string, method: string, url: string): Promise<number> {
  const before = openFga.asked.length;
  await rights.learn(name, { method, url });
  return openFga.asked.length - before;
}

test('a request asks OpenFGA for the roles, and only for the entitlements that it needs', async () => {
  // No role on the server; viewer and user, but not operator, of a project.
  expect(await callsFor('alice', 'GET', '/1.0/instances/one?project=web')).toBe(4);
  expect(await callsFor('alice', 'POST', '/1.0/instances/one/exec?project=web')).toBe(0);
  expect(await callsFor('alice', 'GET', '/1.0/instances?all-projects=true')).toBe(3);
  expect(await callsFor('alice', 'GET', '/1.0/instances/one?project=db')).toBe(0);
});

test('rights on more than 1,000 single objects all count', async () => {
  const names = Array.from({ length: 1100 }, (_, index) => `c${index}`);
  openFga.tuples = names.map((name) => ({ user: 'user:carol', relation: 'viewer', object: `instance:db/${name}` }));
  await rights.learn('carol', { url: '/1.0/instances?project=db' });
  const { authorizer } = rights.of('carol');
  expect([...names, 'other'].filter((name) => authorizer.allows('can_view', instance(name)))).toEqual(names);
});

test('a list that breaks off is an error, not fewer rights', async () => {
  openFga.breaksLists = true;
  await expect(rights.learn('alice', { url: '/1.0' })).rejects.toThrow('datastore is gone');
  openFga.breaksLists = false;
});

test('an entitlement that no request announced is denied with "try again", and known at the next request', async () => {
  openFga.tuples.push({ user: 'user:dave', relation: 'can_exec', object: 'instance:db/one' });
  await rights.learn('dave', { url: '/1.0' });
  const { authorizer } = rights.of('dave');
  expect(authorizer.allows('can_exec', instance('one'))).toBe(false);
  expect(authorizer.refusal('can_exec', instance('one')).kind).toBe('unavailable');
  await rights.learn('dave', { url: '/1.0' });
  expect(['one', 'two'].map((name) => authorizer.allows('can_exec', instance(name)))).toEqual([true, false]);
  expect(authorizer.refusal('can_exec', instance('two')).kind).toBe('forbidden');
});

test('a connection lasts as long as the right on the single object that it used', async () => {
  openFga.tuples = [{ user: 'user:erin', relation: 'can_exec', object: 'instance:db/one' }];
  const socket = new PassThrough();
  await rights.admit(
    'erin',
    { socket, method: 'POST', url: '/1.0/instances/one/exec?project=db' } as unknown as IncomingMessage,
    undefined,
  );
  await rights.check();
  expect(socket.destroyed).toBe(false);
  openFga.tuples = [];
  await rights.check();
  expect(socket.destroyed).toBe(true);
});

test('work that outlasts its request and its connection follows the rights of its caller', async () => {
  (await open('alice')).destroy();
  const limits = rights.follower(rights.of('alice'));
  const mayRun = (): boolean | undefined =>
    limits?.().roles?.authorizer.allows('can_exec', { type: 'instance', project: 'web', name: 'c' });
  expect(mayRun()).toBe(true);
  openFga.tuples = [];
  await rights.check();
  expect(mayRun()).toBe(false);
});
