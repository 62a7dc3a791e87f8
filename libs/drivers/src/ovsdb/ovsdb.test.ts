import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { createServer, type Server, type Socket } from 'node:net';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { JsonStream } from './json-stream.js';
import { ovnCertificates } from './ovn-certificates.js';
import { OvsdbConnection, remoteError, withOvsdb } from './ovsdb-connection.js';
import { OvsdbReplica } from './ovsdb-replica.js';
import { changedValue, type OvsdbRow, valueText } from './ovsdb-values.js';

test('a stream of objects is split into messages wherever its chunks end', () => {
  const messages = [{ a: '}{"' }, { b: { c: '\\' } }, { d: ['é', '\\"{'] }];
  const text = messages.map((message) => JSON.stringify(message)).join(' \n');
  for (const size of [1, 2, 7, text.length]) {
    const stream = new JsonStream();
    const found = Array.from({ length: Math.ceil(text.length / size) }, (_, index) => text.slice(index * size, (index + 1) * size));
    expect(found.flatMap((part) => stream.push(part))).toEqual(messages);
  }
});

test('equal values have the same text, whatever their wire format', () => {
  expect(valueText(['set', ['b', 'a']])).toBe(valueText(['set', ['a', 'b']]));
  expect(valueText(['map', []])).toBe(valueText(['set', []]));
  expect(valueText(['set', ['a']])).toBe(valueText('a'));
  expect(
    valueText([
      'map',
      [
        ['a', '1'],
        ['b', '2'],
      ],
    ]),
  ).toBe(
    valueText([
      'map',
      [
        ['b', '2'],
        ['a', '1'],
      ],
    ]),
  );
  expect(valueText(['set', []])).not.toBe(valueText(''));
});

test.each(['unix:/run/db.sock', 'tcp:127.0.0.1:6641', 'ssl:[fd00::1]:6641,ssl:db.example:6641'])('%s is an address', (text) => {
  expect(remoteError(text)).toBeUndefined();
});

test.each(['', 'unix:', '/run/db.sock', 'tcp:1.2.3.4', 'tcp:1.2.3.4:1,'])('"%s" is none', (text) => {
  expect(remoteError(text)).toContain('Invalid OVSDB address');
});

/** A database server with one table that records its requests. */
class FakeOvsdb {
  readonly asked: { readonly method: string; readonly params: readonly unknown[] }[] = [];
  readonly sockets = new Set<Socket>();
  answer: (method: string, params: readonly unknown[]) => unknown = () => ({});
  /** Its row in `_Server`. */
  status: OvsdbRow = { name: 'db', model: 'standalone', connected: true, leader: true };
  isSilent = false;
  private constructor(
    private readonly server: Server,
    readonly dir: string,
  ) {}

  static async start(): Promise<FakeOvsdb> {
    const dir = mkdtempSync(join(tmpdir(), 'incus-ts-ovsdb-'));
    const server = createServer();
    const fake = new FakeOvsdb(server, dir);
    server.on('connection', (socket) => fake.serve(socket));
    await new Promise<void>((resolve) => server.listen(join(dir, 'db.sock'), resolve));
    return fake;
  }

  get address(): string {
    return `unix:${join(this.dir, 'db.sock')}`;
  }

  notify(method: string, params: readonly unknown[]): void {
    for (const socket of this.sockets) socket.write(JSON.stringify({ method, params, id: null }));
  }

  report(change: OvsdbRow): void {
    this.status = { ...this.status, ...change };
    this.notify('update', ['status', { Database: { u: { new: this.status } } }]);
  }

  async stop(): Promise<void> {
    for (const socket of this.sockets) socket.destroy();
    await new Promise((resolve) => this.server.close(resolve));
    rmSync(this.dir, { recursive: true });
  }

  private serve(socket: Socket): void {
    this.sockets.add(socket);
    socket.on('close', () => this.sockets.delete(socket));
    socket.on('error', () => socket.destroy());
    const stream = new JsonStream();
    socket.on('data', (data) => {
      for (const message of stream.push(data.toString()) as { id: unknown; method?: string; params: readonly unknown[] }[]) {
        this.asked.push({ method: message.method ?? 'answer', params: message.params ?? [] });
        if (message.method === undefined || this.isSilent) continue;
        const isStatus = message.params[0] === '_Server';
        const result = isStatus ? { Database: { u: { new: this.status } } } : this.answer(message.method, message.params);
        socket.write(JSON.stringify({ id: message.id, result, error: null }));
      }
    });
  }
}

let server: FakeOvsdb;
beforeEach(async () => {
  server = await FakeOvsdb.start();
});
const others: FakeOvsdb[] = [];
afterEach(async () => {
  jest.useRealTimers();
  await Promise.all([server, ...others.splice(0)].map((one) => one.stop()));
});

test('the error of a refused operation names the table and the reason', async () => {
  server.answer = () => [{}, { error: 'constraint violation', details: 'twice' }];
  const connection = await OvsdbConnection.connect({ addresses: `unix:/nowhere/at/all,${server.address}` });
  await expect(connection.transact('db', [{ op: 'comment' }, { op: 'insert', table: 'Bridge' }])).rejects.toThrow(
    'OVSDB refused insert in Bridge: constraint violation (twice)',
  );
  server.notify('echo', []);
  server.answer = () => [];
  await connection.transact('db', []);
  expect(server.asked.some(({ method }) => method === 'answer')).toBe(true);
  connection.close();
  await expect(connection.call('echo', [])).rejects.toThrow('Lost the connection to OVSDB');
});

test('differences of sets and maps are applied', () => {
  const uuids = (...ids: readonly string[]) => ['set', ids.map((id) => ['uuid', id] as const)] as const;
  expect(changedValue(uuids('a', 'b'), uuids('b', 'c'))).toEqual(uuids('a', 'c'));
  expect(changedValue(['uuid', 'a'], ['uuid', 'a'])).toEqual(uuids());
  expect(changedValue(undefined, 'text')).toEqual(['set', ['text']]);
  const map = (entries: Readonly<Record<string, string>>) => ['map', Object.entries(entries)] as const;
  expect(changedValue(map({ gone: '1', stays: '2', changed: '3' }), map({ gone: '1', changed: '4', fresh: '5' }))).toEqual(
    map({ stays: '2', changed: '4', fresh: '5' }),
  );
});

const SCHEMA = {
  version: '1.2.3',
  tables: { Bridge: { columns: { name: { type: 'string' }, ports: { type: { key: 'uuid', min: 0, max: 'unlimited' } } } } },
};

test('a replica follows its database, and plans again after a concurrent change', async () => {
  const known = { Bridge: { u1: { initial: { name: 'br0' } }, u3: { initial: { name: 'br2', ports: ['set', []] } } } };
  server.answer = (method) => (method === 'get_schema' ? SCHEMA : known);
  const changed: string[] = [];
  const replica = new OvsdbReplica({
    database: 'db',
    tables: { Bridge: ['name'] },
    remote: () => ({ addresses: server.address }),
    keyOf: (_table, { name }) => String(name),
    onChange: () => changed.push([...replica.rows('Bridge').values()].map(({ name }) => String(name)).join()),
  });
  await replica.use();
  expect(replica.find('Bridge', 'br0')).toBe('u1');
  let refusals = 1;
  server.answer = () => {
    if (refusals-- === 0) return [{}];
    const modify: OvsdbRow = { ports: ['uuid', 'p1'] };
    server.notify('update2', ['copy', { Bridge: { u1: { delete: null }, u2: { insert: { name: 'br1' } }, u3: { modify } } }]);
    return [{ error: 'timed out' }];
  };
  const seen: (string | undefined)[] = [];
  await replica.transact(() => {
    seen.push(replica.find('Bridge', 'br1'));
    return [{ op: 'comment' }];
  });
  expect(seen).toEqual([undefined, 'u2']);
  expect(replica.find('Bridge', 'br0')).toBeUndefined();
  expect(replica.row('Bridge', 'u3')).toEqual({ name: 'br2', ports: ['set', [['uuid', 'p1']]] });
  expect(changed).toEqual(['br0,br2', 'br2,br1']);
  replica.close();
});

test('columns that the server omits from new rows get their defaults', async () => {
  const columns = {
    log: { type: 'boolean' },
    priority: { type: { key: { type: 'integer' } } },
    match: { type: 'string' },
    // These may have no value, which is not the same as an empty one.
    name: { type: { key: 'string', min: 0, max: 1 } },
    label: { type: 'integer' },
  };
  server.answer = (method) =>
    method === 'get_schema'
      ? { tables: { ACL: { columns } } }
      : { ACL: { u1: { initial: {} }, u2: { insert: { log: true, priority: 5 } } } };
  const replica = new OvsdbReplica({
    database: 'db',
    tables: { ACL: ['log', 'priority', 'match', 'name'] },
    remote: () => ({ addresses: server.address }),
  });
  await replica.use();
  expect(replica.row('ACL', 'u1')).toEqual({ log: false, priority: 0, match: '' });
  expect(replica.row('ACL', 'u2')).toEqual({ log: true, priority: 5, match: '' });
  replica.close();
});

/** Three servers, of which the first leads. Each answers a transaction with its position in the list. */
async function cluster() {
  const [first, second, third] = [server, await FakeOvsdb.start(), await FakeOvsdb.start()];
  others.push(second, third);
  const cid = ['uuid', randomUUID()] as const;
  for (const [at, one] of [first, second, third].entries()) {
    one.report({ model: 'clustered', leader: at === 0, cid, index: 10 });
    one.answer = (method) => (method === 'get_schema' ? SCHEMA : method === 'transact' ? [{ count: at + 1 }] : {});
  }
  const remote = { addresses: [first, second, third].map(({ address }) => address).join() };
  const used = () => withOvsdb(remote, async (connection) => (await connection.transact('db', []))[0]?.count);
  return { first, second, third, remote, used };
}

test('the leader is preferred, then a follower, and never a server that is cut off, silent or stale', async () => {
  const { first, second, third, used } = await cluster();
  expect(await used()).toBe(1);
  first.report({ connected: false });
  expect(await used()).toBe(2);
  third.report({ leader: true, index: 11 });
  first.isSilent = true;
  expect(await used()).toBe(3);
  first.isSilent = false;
  first.report({ connected: true });
  third.report({ leader: false });
  second.report({ index: 11 });
  expect(await used()).toBe(2);
});

test('a transaction is planned again on the new leader when the old one steps down without answering', async () => {
  const { first, third, remote } = await cluster();
  const replica = new OvsdbReplica({ database: 'db', tables: { Bridge: ['name'] }, remote: () => remote });
  await replica.use();
  first.isSilent = true;
  const plan = jest.fn(() => {
    third.report({ leader: true });
    first.report({ leader: false });
    return [{ op: 'comment' }];
  });
  expect(await replica.transact(plan)).toBe(true);
  expect(plan).toHaveBeenCalledTimes(2);
  expect(third.asked.filter(({ method }) => method === 'transact')).toHaveLength(1);
  replica.close();
});

test.each([undefined, 'db'])('a server that has left its cluster is not chosen for database %s', async (database) => {
  const { first, remote } = await cluster();
  const before = await OvsdbConnection.connect(remote, database);
  const closed = new Promise<void>((resolve) => (before.onClose = resolve));
  first.status = { name: '_Server', model: 'standalone', connected: true, leader: true };
  first.notify('update', ['status', { Database: { u: { old: {} } } }]);
  await closed;
  expect(before.canFailOver).toBe(true);
  const after = await OvsdbConnection.connect(remote, database);
  expect(await after.transact('db', [])).toEqual([{ count: 2 }]);
  after.close();
  await expect(OvsdbConnection.connect({ addresses: first.address }, database)).rejects.toThrow('the server has no database');
});

test('an idle connection ends when its server leaves echoes unanswered', async () => {
  jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate'] });
  const { first, remote } = await cluster();
  const connection = await OvsdbConnection.connect(remote);
  const echoed = new Promise((resolve) => (first.answer = (method) => (resolve(method), [])));
  jest.advanceTimersByTime(10_000);
  expect(await echoed).toBe('echo');
  await connection.transact('db', []);
  jest.advanceTimersByTime(15_000);
  expect(connection.canFailOver).toBe(false);
  jest.advanceTimersByTime(5_000);
  await expect(connection.transact('db', [])).rejects.toThrow('no answer within 15 s');
});

test('after one long wait for a silent server, callers fail early until it answers again', async () => {
  jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate'] });
  server.answer = (method) => (method === 'get_schema' ? SCHEMA : {});
  server.isSilent = true;
  const replica = new OvsdbReplica({ database: 'db', remote: () => ({ addresses: server.address }), tables: { Bridge: ['name'] } });
  const failsAfter = async (ms: number): Promise<void> => {
    const asked = server.asked.length;
    const failed = expect(replica.use()).rejects.toThrow('no answer');
    while (server.asked.length === asked) await new Promise((resolve) => setImmediate(resolve));
    await jest.advanceTimersByTimeAsync(ms);
    await failed;
  };
  await failsAfter(40_000);
  await failsAfter(2_000);
  await expect(replica.use()).rejects.toThrow('no answer');
  server.isSilent = false;
  await jest.advanceTimersByTimeAsync(40_000);
  await replica.use();
  replica.close();
});

test('an older schema may lack an optional table until it is written, but no other table or column', async () => {
  server.answer = (method) => (method === 'get_schema' ? SCHEMA : {});
  const options = { database: 'db', remote: () => ({ addresses: server.address }), tables: { Bridge: ['name'], Extra: ['name'] } };
  const replica = new OvsdbReplica({ ...options, optionalTables: { Extra: 'Extras need version 2' } });
  await replica.use();
  expect(server.asked.at(-1)?.params[2]).toEqual({ Bridge: [{ columns: ['name'] }] });
  await expect(replica.transact(() => [{ op: 'insert', table: 'Extra' }])).rejects.toThrow('Extras need version 2');
  replica.close();
  const strict = new OvsdbReplica({ ...options, tables: { ...options.tables, Bridge: ['name', 'stp'] } });
  await expect(strict.use()).rejects.toThrow('Failed to read db: its schema 1.2.3 lacks Bridge.stp, Extra');
});

test('each certificate that is not configured is read from its default file', () => {
  for (const name of ['ovn-central.crt', 'cert_host']) writeFileSync(join(server.dir, name), name);
  expect(ovnCertificates({ ca: '', cert: 'own', key: '' }, server.dir)).toEqual({ ca: 'ovn-central.crt', cert: 'own', key: '' });
});
