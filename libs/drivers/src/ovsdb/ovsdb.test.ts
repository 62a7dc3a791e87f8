import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { createServer, type Server, type Socket } from 'node:net';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { JsonStream } from './json-stream.js';
import { OvsdbConnection, remoteError } from './ovsdb-connection.js';
import { OvsdbReplica } from './ovsdb-replica.js';
import { changedValue, type OvsdbRow, valueText } from './ovsdb-values.js';

test('a stream of objects is cut into messages wherever it is torn', () => {
  const messages = [{ a: '}{"' }, { b: { c: '\\' } }, { d: ['é', '\\"{'] }];
  const text = messages.map((message) => JSON.stringify(message)).join(' \n');
  for (const size of [1, 2, 7, text.length]) {
    const stream = new JsonStream();
    const found = Array.from({ length: Math.ceil(text.length / size) }, (_, index) => text.slice(index * size, (index + 1) * size));
    expect(found.flatMap((part) => stream.push(part))).toEqual(messages);
  }
});

test('equal values have one text, whatever their form', () => {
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

/** Answers as a database server with one table, and keeps what it was asked. */
class FakeOvsdb {
  readonly asked: { readonly method: string; readonly params: readonly unknown[] }[] = [];
  readonly sockets = new Set<Socket>();
  answer: (method: string, params: readonly unknown[]) => unknown = () => ({});
  private constructor(
    private readonly server: Server,
    private readonly dir: string,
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

  async stop(): Promise<void> {
    for (const socket of this.sockets) socket.destroy();
    await new Promise((resolve) => this.server.close(resolve));
    rmSync(this.dir, { recursive: true });
  }

  private serve(socket: Socket): void {
    this.sockets.add(socket);
    socket.on('close', () => this.sockets.delete(socket));
    const stream = new JsonStream();
    socket.on('data', (data) => {
      for (const message of stream.push(data.toString()) as { id: unknown; method?: string; params: readonly unknown[] }[]) {
        this.asked.push({ method: message.method ?? 'answer', params: message.params ?? [] });
        if (message.method !== undefined)
          socket.write(JSON.stringify({ id: message.id, result: this.answer(message.method, message.params), error: null }));
      }
    });
  }
}

let server: FakeOvsdb;
beforeEach(async () => {
  server = await FakeOvsdb.start();
});
afterEach(() => server.stop());

test('a refused operation is told with the table and the reason', async () => {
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
  tables: { Bridge: { columns: { name: { type: 'string' }, ports: { type: { key: 'uuid', min: 0, max: 'unlimited' } } } } },
};

test('a copy follows its database, and plans again when somebody else was faster', async () => {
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

test('what the server leaves out of new rows is known all the same', async () => {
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
