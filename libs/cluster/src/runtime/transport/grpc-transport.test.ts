import { connect } from 'node:net';
import { networkInterfaces } from 'node:os';
import { afterEach, describe, expect, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import { testIf } from '../../../../../test/fixtures/skip.js';
import type { ProposalFate } from '../../ports/replicated-log.js';
import { memberId } from '../../raft/types.js';
import { memberIdentity } from '../../../../../test/fixtures/member-identities.js';
import {
  closeMembers,
  command,
  connected,
  DEADLINE_MS,
  eventually,
  introduce,
  snapshotPart,
  transportGroup,
  TransportMember,
} from '../../../../../test/fixtures/transport-members.js';
import { GrpcTransport } from './grpc-transport.js';

type Two = [TransportMember, TransportMember];
const upTo = (count: number): number[] => Array.from({ length: count }, (_, index) => index + 1);

afterEach(closeMembers);

describe('messages', () => {
  test('arrive in the order they were sent, each once, in an envelope that the connection proves', async () => {
    const [a, b, c] = (await transportGroup({}, 'a', 'b', 'c')) as [...Two, TransportMember];
    for (const term of upTo(5000)) a.say(b, term);
    c.say(b, 9999);
    await eventually(() => b.received.length === 5001, 'all messages');
    const fromA = b.received.filter(({ from }) => from === a.id);
    expect(fromA.map(({ term }) => term)).toEqual(upTo(5000));
    expect(fromA[0]).toEqual({ cluster: 'c1', from: 'a', to: 'b', term: 1, kind: 'heartbeat-reply', round: 7 });
    expect(b.received.find(({ from }) => from === c.id)?.term).toBe(9999);
  });

  test('of any size up to the limit arrive whole; beyond it they are dropped alone', async () => {
    const [a, b] = (await transportGroup({ messageBytesMax: 4 << 20, queueBytesMax: 16 << 20 }, 'a', 'b')) as Two;
    const sizes = [0, 1, 65_536, 1 << 20, 3 << 20];
    for (const [place, bytes] of sizes.entries()) a.say(b, place + 1, command(place + 1, bytes));
    a.say(b, 99, command(99, 5 << 20));
    a.say(b, 100);
    await eventually(() => b.received.length === sizes.length + 1, 'all but the largest');
    expect(b.terms).toEqual([1, 2, 3, 4, 5, 100]);
    const bytes = b.received.map((message) => {
      const payload = message.kind === 'append' ? message.entries[0]?.payload : undefined;
      return payload?.kind === 'command' ? payload.command : new Uint8Array();
    });
    expect(bytes.slice(0, 5).map(({ length }) => length)).toEqual(sizes);
    expect(bytes[3]?.every((byte) => byte === 4)).toBe(true);
    expect(a.dropped('too-large')).toBe(1);
  });

  test('nobody could get are dropped and counted', async () => {
    const [a, b] = (await transportGroup({}, 'a', 'b')) as Two;
    a.say(memberId('stranger'), 1);
    a.transport.send({ cluster: 'other', from: a.id, to: b.id, term: 1, kind: 'removed' });
    a.transport.send({ cluster: 'c1', from: b.id, to: b.id, term: 1, kind: 'removed' });
    await b.transport.close();
    await eventually(() => a.sees(b)?.connected === false, 'the end of b');
    await eventually(() => {
      a.say(b, 1);
      return a.dropped('away') > 0;
    }, 'a message nobody listens to');
    expect(a.dropped('unknown-peer')).toBe(1);
    expect(a.dropped('not-ours')).toBe(2);
  });

  test('of a member whose process has ended are missed at once, those of one that is there are not', async () => {
    const [a, b, c] = (await transportGroup({}, 'a', 'b', 'c')) as [...Two, TransportMember];
    await b.transport.close();
    await eventually(() => a.gones.has(b.id) && c.gones.has(b.id), 'the others notice');
    expect([...a.gones, ...c.gones]).toEqual([b.id, b.id]);
    expect(a.dropped('not-listening')).toBeGreaterThan(0);
  });

  test('flow again after the other was restarted on the same port', async () => {
    const [a, b] = (await transportGroup({}, 'a', 'b')) as Two;
    a.say(b, 1);
    await eventually(() => b.received.length === 1, 'the first message');
    await b.restart();
    b.transport.setPeers([a.peer]);
    await connected(a, b);
    a.say(b, 2);
    b.say(a, 3);
    await eventually(() => b.received.length === 2 && a.received.length === 1, 'messages in both directions');
  });
});

describe('snapshots', () => {
  test('arrive in order on a connection that is made when it is needed', async () => {
    const [a, b] = (await transportGroup({}, 'a', 'b')) as Two;
    for (const part of upTo(20)) a.say(b, part, snapshotPart(part, 100_000));
    await eventually(() => b.received.length === 20, 'all parts');
    expect(b.terms).toEqual(upTo(20));
  });
});

describe('requests', () => {
  test('are answered, faults come through', async () => {
    const [a, b] = (await transportGroup({}, 'a', 'b')) as Two;
    b.onProposal = (from, { length }) => Promise.resolve(from === a.id && length === 3 ? 'accepted' : 'too-large');
    expect(await a.transport.propose(b.id, new Uint8Array(3), DEADLINE_MS)).toBe('accepted');
    expect(await a.transport.propose(b.id, new Uint8Array(0), DEADLINE_MS)).toBe('too-large');
    b.onRequest = (from, kind, body) => {
      if (kind === 'no') return Promise.reject(new Fault('precondition', 'Not now'));
      if (kind === 'bug') return Promise.reject(new Error('secret'));
      return Promise.resolve(Buffer.from(`${from} ${kind} ${Buffer.from(body).toString()}`));
    };
    expect(Buffer.from(await a.transport.request(b.id, 'ask', Buffer.from('x'), DEADLINE_MS)).toString()).toBe('a ask x');
    const failed = (kind: string) => a.transport.request(b.id, kind, new Uint8Array(), DEADLINE_MS).catch((error: unknown) => error);
    expect(await failed('no')).toMatchObject({ kind: 'precondition', message: 'Not now' });
    expect(await failed('bug')).toMatchObject({ kind: 'internal', message: 'Another member failed to answer' });
  });

  test('find their own answers, however late and in whatever order', async () => {
    const [a, b] = (await transportGroup({}, 'a', 'b')) as Two;
    const answers: (() => void)[] = [];
    b.onRequest = (_from, _kind, body) => new Promise((resolve) => answers.push(() => resolve(body)));
    const asked = upTo(50).map((number) => a.transport.request(b.id, 'ask', Buffer.from(String(number)), DEADLINE_MS));
    await eventually(() => answers.length === 50, 'all questions');
    for (const answer of answers.reverse()) answer();
    expect((await Promise.all(asked)).map((body) => Number(Buffer.from(body).toString()))).toEqual(upTo(50));
  });

  test('say what is known about them when no answer comes', async () => {
    const [a, b] = (await transportGroup({ messageBytesMax: 1 << 20 }, 'a', 'b')) as Two;
    const never = new Promise<ProposalFate>(() => {});
    b.onProposal = () => never;
    b.onRequest = () => never.then(() => new Uint8Array());
    // Nobody of that name; too large to send; sent, and no answer in time; sent, and the connection broke.
    expect(await a.transport.propose(memberId('stranger'), new Uint8Array(), 10)).toBe('refused');
    expect(await a.transport.propose(b.id, new Uint8Array(2 << 20), 10)).toBe('too-large');
    expect(await a.transport.propose(b.id, new Uint8Array(), 10)).toBe('unknown');
    const proposed = a.transport.propose(b.id, new Uint8Array(), DEADLINE_MS * 10);
    const asked = a.transport.request(b.id, 'ask', new Uint8Array(), DEADLINE_MS * 10).catch((error: unknown) => error);
    await b.transport.close();
    expect(await proposed).toBe('unknown');
    expect(await asked).toMatchObject({ kind: 'unavailable', detail: { mayHaveArrived: true } });
    await eventually(async () => (await a.transport.propose(b.id, new Uint8Array(), DEADLINE_MS)) === 'refused', 'a refusal');
    await expect(a.transport.request(b.id, 'ask', new Uint8Array(), DEADLINE_MS)).rejects.toMatchObject({
      kind: 'unavailable',
      detail: { mayHaveArrived: false },
    });
  });

  test('beyond what a member can work on are refused at once', async () => {
    const [a, b] = (await transportGroup({ requestsMax: 2 }, 'a', 'b')) as Two;
    const answers: ((fate: ProposalFate) => void)[] = [];
    b.onProposal = () => new Promise((resolve) => answers.push(resolve));
    const first = upTo(2).map(() => a.transport.propose(b.id, new Uint8Array(), DEADLINE_MS));
    await eventually(() => answers.length === 2, 'two proposals');
    expect(await a.transport.propose(b.id, new Uint8Array(), DEADLINE_MS)).toBe('refused');
    for (const answer of answers) answer('accepted');
    expect(await Promise.all(first)).toEqual(['accepted', 'accepted']);
  });
});

describe('a transport', () => {
  const hasIpv6 = Object.values(networkInterfaces()).some((list) => list?.some(({ address }) => address === '::1'));
  testIf(hasIpv6, 'needs IPv6')('listens on and connects to IPv6', async () => {
    const a = await TransportMember.start('a', { listen: '[::1]:0' });
    const b = await TransportMember.start('b', { listen: '[::1]:0' });
    expect(a.address).toMatch(/^\[::1\]:\d+$/);
    introduce(a, b);
    await connected(a, b);
  });

  test('a member with a full disk says so, until there is room', async () => {
    const [a, b] = (await transportGroup({ pingMs: 20, deadMs: DEADLINE_MS }, 'a', 'b')) as Two;
    b.isDiskFull = true;
    await eventually(() => a.sees(b)?.isFull === true, 'the full disk to be told');
    b.isDiskFull = false;
    await eventually(() => a.sees(b)?.isFull === false, 'the room to be told');
  });

  test('measures the way and knows when it heard from whom', async () => {
    const [a, b] = (await transportGroup({ pingMs: 20, deadMs: DEADLINE_MS }, 'a', 'b')) as Two;
    await eventually(() => a.sees(b)?.rttMs !== undefined, 'an answered ping');
    expect(a.sees(b)).toMatchObject({ id: 'b', connected: true });
    await b.transport.close();
    await eventually(() => a.sees(b)?.connected === false, 'the end of b');
    const before = a.sees(b)?.lastHeardMs ?? 0;
    await eventually(() => (a.sees(b)?.lastHeardMs ?? 0) > before, 'silence');
  });

  test('leaves nothing open behind', async () => {
    const kinds = ['TCPSocketWrap', 'TCPServerWrap', 'TLSWrap', 'Timeout', 'Immediate', 'TCPConnectWrap'];
    const left = () => process.getActiveResourcesInfo().filter((kind) => kinds.includes(kind)).length;
    const before = left();
    const [a, b, c] = (await transportGroup({}, 'a', 'b', 'c')) as [...Two, TransportMember];
    // In the middle of everything: a snapshot, an open request, a member that nobody answers for.
    const book = [b.peer, c.peer];
    a.transport.setPeers([...book, { ...c.peer, id: 'd', address: '127.0.0.1:9' }]);
    a.say(b, 1, snapshotPart(0, 1000));
    b.onProposal = () => new Promise(() => {});
    const proposed = a.transport.propose(b.id, new Uint8Array(), DEADLINE_MS * 100);
    await eventually(() => b.received.length === 1, 'the snapshot');
    await Promise.all([a, b, c].map(({ transport }) => transport.close()));
    expect(await proposed).toBe('unknown');
    // The condition is polled with a timer of its own.
    await eventually(() => left() <= before + 1, `an end of ${process.getActiveResourcesInfo().join(' ')}`);
    a.say(b, 1);
    a.transport.setPeers(book);
    expect(a.transport.peers()).toEqual([]);
  });

  test('does not wait for those that connect and say nothing', async () => {
    const a = await TransportMember.start('a', { limits: { handshakeMs: 100 * DEADLINE_MS } });
    const silent = connect(Number(a.address.split(':')[1]), '127.0.0.1');
    silent.on('error', () => {});
    await new Promise((resolve) => silent.once('connect', resolve));
    const ended = new Promise((resolve) => silent.once('close', resolve));
    await a.transport.close();
    await ended;
  });

  test('that cannot listen says so', async () => {
    const a = await TransportMember.start('a');
    const b = await TransportMember.start('b');
    introduce(a, b);
    await connected(a, b);
    const { certificate, key } = memberIdentity('a');
    const options = { cluster: 'c1', self: a.id, identity: { certificate, key }, peers: [], kept: 0 };
    const second = new GrpcTransport({ ...options, listen: a.address });
    await expect(second.start(a)).rejects.toMatchObject({ kind: 'unavailable' });
    await second.close();
    const nowhere = new GrpcTransport({ ...options, listen: 'no address' });
    await expect(nowhere.start(a)).rejects.toMatchObject({ kind: 'invalid' });
    await nowhere.close();
    expect(() => new GrpcTransport({ ...options, listen: undefined, identity: { certificate: 'x', key } })).toThrow(Fault);
  });
});
