import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { pino } from 'pino';
import { setNodeState } from '@incus/db/repositories/cluster/nodes.repository.js';
import { freePort } from '../../../../../test/fixtures/free-port.js';
import { NetworksSlice } from '../../../../../test/fixtures/networks-slice.js';
import { encodeOpen, KEEPALIVE } from './bgp-message.js';
import { BgpPrefixes } from './bgp-prefixes.js';
import { BgpSpeaker } from './bgp-speaker.js';

const NEIGHBOUR = '127.0.0.2';
const LONGER_THAN_A_RETRY_MS = 30_000;

const PEER = 'bgp.peers.r';

/** Makes no outgoing connections: the test decides when an attempt fails. */
class TestSpeaker extends BgpSpeaker {
  readonly calls: ((error: Error) => void)[] = [];

  protected override connect(): Promise<Socket> {
    return new Promise((_, reject) => void this.calls.push(reject));
  }
}

let slice: NetworksSlice;
let speaker: TestSpeaker;
let port: number;

beforeEach(async () => {
  slice = await NetworksSlice.start();
  const config = { 'ipv4.address': '10.1.0.1/24', 'ipv6.address': 'none', 'bgp.peers.r.address': NEIGHBOUR, 'bgp.peers.r.asn': '65001' };
  await slice.ok('POST', '/1.0/networks', { name: 'br0', config });
  await slice.sql(`INSERT INTO config (id, key, value) VALUES (1000, 'core.bgp_asn', '65000')`);
  speaker = new TestSpeaker(slice.store, () => 'none', slice.service(BgpPrefixes), pino({ level: 'silent' }));
  port = await freePort();
  jest.useFakeTimers({ doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate', 'clearImmediate', 'performance', 'Date', 'hrtime'] });
  await speaker.configure({ 'core.bgp_address': `127.0.0.1:${port}`, 'core.bgp_asn': '65000', 'core.bgp_routerid': '10.0.0.1' });
});

afterEach(async () => {
  speaker.close();
  jest.useRealTimers();
  await slice.dispose();
});

const state = (): unknown => (speaker.describe().peers[0] as { readonly state: string }).state;
const soon = (): Promise<void> => new Promise((resolve) => void setImmediate(resolve));

/** Connects as the neighbour and exchanges OPEN messages. */
async function called(): Promise<Socket> {
  const socket = connect({ host: '127.0.0.1', port, localAddress: NEIGHBOUR });
  await once(socket, 'connect');
  const capabilities = { families: [4], hasLongNumbers: true, restartTime: 120, isRestarting: false } as const;
  socket.write(Buffer.concat([encodeOpen({ asn: 65_001, holdTime: 180, routerId: '10.0.0.2', ...capabilities }), KEEPALIVE]));
  while (state() !== 'established') await soon();
  return socket;
}

test.each(['before', 'after'] as const)('a neighbour that calls is not called, where a call failed %s that', async (when) => {
  const fail = async (): Promise<void> => {
    speaker.calls[0]?.(new Error('refused'));
    await soon();
  };
  if (when === 'before') await fail();
  const socket = await called();
  if (when === 'after') await fail();
  jest.advanceTimersByTime(LONGER_THAN_A_RETRY_MS);
  expect(speaker.calls).toHaveLength(1);
  expect(state()).toBe('established');
  // It is again once the connection has ended.
  socket.destroy();
  while (state() === 'established') await soon();
  jest.advanceTimersByTime(LONGER_THAN_A_RETRY_MS);
  expect(speaker.calls).toHaveLength(2);
});

const announced = (): string[] => speaker.describe().prefixes.map(({ prefix }) => prefix);

test('a bridge without peers is not announced, and an evacuated member has neither routes nor sessions', async () => {
  jest.useRealTimers();
  await slice.ok('POST', '/1.0/networks', { name: 'br1', config: { 'ipv4.address': '10.2.0.1/24', 'ipv6.address': 'none' } });
  expect(announced()).toEqual(['10.1.0.0/24']);
  const socket = await called();
  await Promise.all([once(socket.resume(), 'close'), slice.store.transaction(async (tx) => setNodeState(tx, 1, 'evacuated'))]);
  expect(announced()).toEqual([]);
});

test('a neighbour that has restarted gets a new session at once', async () => {
  const old = await called();
  const [, fresh] = await Promise.all([once(old.resume(), 'close'), called()]);
  while (state() !== 'established') await soon();
  expect(fresh.destroyed).toBe(false);
  fresh.destroy();
});

test('a password of 81 bytes is refused; if one is stored, the neighbour gets no session until it is removed', async () => {
  jest.useRealTimers();
  const [key, password] = [`${PEER}.password`, 'x'.repeat(81)];
  expect((await slice.ask('PATCH', '/1.0/networks/br0', { config: { [key]: password } })).error).toContain('at most 80 bytes');
  await slice.sql(`INSERT INTO networks_config (id, network_id, key, value) SELECT 1000, id, '${key}', '${password}' FROM networks`);
  await slice.ok('PATCH', '/1.0/networks/br0', { config: { 'user.note': 'unrelated' } });
  const socket = connect({ host: '127.0.0.1', port, localAddress: NEIGHBOUR });
  await once(socket.resume(), 'close');
  expect(socket.bytesRead).toBe(0);
  for (const value of ['secret', '']) await slice.ok('PATCH', '/1.0/networks/br0', { config: { [key]: value } });
  (await called()).destroy();
});
