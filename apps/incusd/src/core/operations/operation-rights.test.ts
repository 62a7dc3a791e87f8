import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Event } from '@incus/api/server/event.js';
import type { Operation } from '@incus/api/server/operation.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { RoleHolder } from '../../../../../test/fixtures/role-holder.js';
import { until } from '../../../../../test/fixtures/until.js';
import { EventHub } from '../events/event-hub.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.listen();
  await slice.addPool();
  for (const name of ['one', 'two']) await slice.outcome(await slice.ask('POST', '/1.0/instances', { name, source: { type: 'none' } }));
});
afterAll(() => slice.dispose());

const operationsIn = (events: readonly Event[]): Operation[] => events.map(({ metadata }) => metadata as Operation);

test('a role on one instance sees, waits for and gets the events of its own operations only', async () => {
  const operator = await RoleHolder.withRoles(slice, 'operator', { role: 'operator', type: 'instance', name: 'one' });
  const { socket, events } = await operator.listen('type=operation');
  const foreign = await slice.ask('POST', '/1.0/instances/two/snapshots', { name: 'foreign' });
  await slice.outcome(foreign);
  const own = await operator.ask('POST', '/1.0/instances/one/snapshots', { name: 'own' });
  expect((await operator.ask('GET', `${own.operation}/wait`)).metadata).toMatchObject({ status: 'Success' });
  expect((await operator.ask('GET', '/1.0/operations')).metadata).toEqual({ success: [own.operation] });
  expect((await operator.ask('GET', foreign.operation)).status).toBe(404);
  await until(() => operationsIn(events).some(({ status }) => status === 'Success'), 5000, 'the end of the operation');
  expect(new Set(operationsIn(events).map(({ id }) => `/1.0/operations/${id}`))).toEqual(new Set([own.operation]));
  socket.close();
});

test('only its owner and administrators see the secrets of an operation, and a user cannot cancel it', async () => {
  const owner = await RoleHolder.withRoles(slice, 'owner', { role: 'operator', type: 'project', name: 'default' });
  const user = await RoleHolder.withRoles(slice, 'user', { role: 'user', type: 'server' });
  const { socket, events } = await user.listen('type=operation');
  const begun = await owner.ask('POST', '/1.0/instances/one', { migration: true });
  const { id, metadata } = begun.metadata as Operation;
  const secret = String(metadata?.['fs']);
  expect(secret).toMatch(/^[0-9a-f]{64}$/);
  for (const answer of [await owner.ask('GET', begun.operation), await slice.ask('GET', begun.operation)])
    expect(answer.metadata).toMatchObject({ metadata });
  expect((await user.ask('DELETE', begun.operation)).status).toBe(403);
  expect((await owner.ask('DELETE', begun.operation)).status).toBe(200);
  await until(() => operationsIn(events).some((one) => one.id === id), 5000, 'an event of the migration');
  const answers = [await user.ask('GET', begun.operation), await user.ask('GET', '/1.0/operations?recursion=1')];
  for (const seen of [...answers, events].map((it) => JSON.stringify(it))) {
    expect(seen).toContain(id);
    expect(seen).not.toContain(secret);
  }
  socket.close();
});

test('the events of an operation on another member reach its owner, and others without secrets', () => {
  const [there, here] = [new EventHub(() => 'there'), new EventHub(() => 'here')];
  const all = { types: new Set(['operation']), project: undefined };
  there.subscribe({ ...all, isMember: true, deliver: (_event, text) => here.relay(JSON.parse(text) as Event) });
  const heard = (listener: string, mayView: boolean): readonly string[] => {
    const texts: string[] = [];
    here.subscribe({ ...all, isRestricted: true, listener, mayView: () => mayView, deliver: (_event, text) => texts.push(text) });
    return texts;
  };
  const [owner, colleague, outsider] = [heard('oidc/alice', false), heard('oidc/bob', true), heard('token/alice', false)];
  there.publish('operation', 'web', { id: 'move', class: 'websocket', metadata: { fs: 'hidden' } }, { owner: 'oidc/alice' });
  expect(owner).toEqual([expect.stringContaining('"fs":"hidden"')]);
  expect(colleague).toEqual([expect.stringContaining('"metadata":{}')]);
  expect(outsider).toEqual([]);
  expect([...owner, ...colleague].join()).not.toContain('alice');
});
