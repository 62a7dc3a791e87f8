import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { asyncEnvelope, errorEnvelope, syncEnvelope } from '@incus/api/values/envelope.js';
import { ApiError, ConnectError, hasStatus } from './api-error.js';
import { IncusClient, NotJsonError, path, readBody } from './incus-client.js';
import { defaultUnixAddress, UnixTransport } from './unix-transport.js';

let dir: string;
let server: Server;
let client: IncusClient;
let seen: { method: string; url: string; headers: IncomingMessage['headers']; body: string }[];
let answer: (request: IncomingMessage, response: ServerResponse) => void;

const json = (response: ServerResponse, status: number, body: unknown, headers: Record<string, string> = {}): void => {
  response.writeHead(status, { 'content-type': 'application/json', ...headers }).end(`${JSON.stringify(body)}\n`);
};

beforeEach(async () => {
  dir = mkdtempSync(join(tmpdir(), 'incus-client-'));
  seen = [];
  server = createServer((request, response) => {
    void readBody(request).then((body) => {
      seen.push({ method: request.method!, url: request.url!, headers: request.headers, body: body.toString() });
      answer(request, response);
    });
  });
  await new Promise<void>((resolve) => server.listen(join(dir, 's'), resolve));
  client = new IncusClient(new UnixTransport(join(dir, 's')), { userAgent: 'Incus test' });
});

afterEach(async () => {
  client.close();
  server.closeAllConnections();
  await new Promise((resolve) => server.close(resolve));
  rmSync(dir, { recursive: true, force: true });
});

describe('requests', () => {
  test('names are escaped, and the version tag comes with the object', async () => {
    answer = (_request, response) => json(response, 200, syncEnvelope({ name: 'a/b' }), { etag: 'abc' });
    expect(await client.get(path`/1.0/profiles/${'a/b'}`)).toEqual({ value: { name: 'a/b' }, etag: 'abc' });
    expect(seen[0]).toMatchObject({ method: 'GET', url: '/1.0/profiles/a%2Fb', headers: { 'user-agent': 'Incus test' } });
  });

  test('project and target are added, unless the request has its own', async () => {
    answer = (_request, response) => json(response, 200, syncEnvelope([]));
    const there = client.useProject('p 1').useTarget('m1');
    await there.get('/1.0/instances', { query: { recursion: 1 } });
    await there.get('/1.0/instances?project=other', { query: { target: 'm2' } });
    await there.get('/1.0/instances', { query: { 'all-projects': 'true' } });
    await there.get('/1.0/instances', { query: { 'all-projects': undefined } });
    expect(seen.map(({ url }) => url)).toEqual([
      '/1.0/instances?recursion=1&target=m1&project=p+1',
      '/1.0/instances?project=other&target=m2',
      '/1.0/instances?all-projects=true&target=m1',
      '/1.0/instances?target=m1&project=p+1',
    ]);
  });

  test('changes carry JSON and the version they are based on', async () => {
    answer = (_request, response) => json(response, 200, syncEnvelope());
    await client.put('/1.0/profiles/p', { description: 'é' }, { etag: 'abc' });
    expect(seen[0]).toMatchObject({ body: '{"description":"é"}\n', headers: { 'if-match': 'abc', 'content-type': 'application/json' } });
  });

  test('the server is asked about itself once', async () => {
    answer = (_request, response) => json(response, 200, syncEnvelope({ api_extensions: ['x'], environment: {}, auth_methods: null }));
    expect(await client.hasExtension('x')).toBe(true);
    await expect(client.useProject('p').requireExtension('y')).rejects.toThrow('The server is missing the required "y" API extension');
    expect((await client.server()).auth_methods).toEqual(['tls']);
    expect(seen).toHaveLength(1);
  });
});

describe('failures', () => {
  test("carry the server's text and code", async () => {
    answer = (_request, response) => json(response, 404, errorEnvelope(404, 'Instance not found'));
    const failure = await client.get('/1.0/instances/x').catch((error: unknown) => error);
    expect(failure).toBeInstanceOf(ApiError);
    expect(hasStatus(failure, 404)).toBe(true);
    expect((failure as ApiError).message).toBe('Instance not found');
  });

  test('what is no envelope is told by its status line', async () => {
    answer = (_request, response) => void response.writeHead(502).end('<html>');
    await expect(client.get('/1.0')).rejects.toThrow('Failed to fetch http://unix.socket/1.0: 502 Bad Gateway');
    answer = (_request, response) => void response.end('metric 1\n');
    await expect(client.get('/1.0/metrics')).rejects.toBeInstanceOf(NotJsonError);
  });

  test('nobody there', async () => {
    const nobody = new IncusClient(new UnixTransport(join(dir, 'absent')));
    await expect(nobody.get('/1.0')).rejects.toThrow(`The incus daemon doesn't appear to be started (socket path: ${join(dir, 'absent')})`);
    await expect(nobody.websocket('/1.0/events')).rejects.toBeInstanceOf(ConnectError);
  });

  test('a kept connection that the server closed meanwhile does not matter', async () => {
    answer = (_request, response) => json(response, 200, syncEnvelope([]));
    await client.get('/1.0/profiles');
    server.closeAllConnections();
    await client.post('/1.0/profiles', {});
    expect(seen.map(({ method }) => method)).toEqual(['GET', 'POST']);
  });
});

describe('operations', () => {
  const operation = { id: 'o1', class: 'task', status: 'Running', status_code: 103, err: '', metadata: null, resources: null };

  test('are waited for', async () => {
    answer = ({ url }, response) =>
      url!.includes('/wait')
        ? json(response, 200, syncEnvelope({ ...operation, status_code: 200 }))
        : json(response, 202, asyncEnvelope('/1.0/operations/o1', operation));
    const running = await client.operation('POST', '/1.0/instances', { name: 'x' });
    expect((await running.wait()).status_code).toBe(200);
    expect(seen.map(({ url }) => url)).toEqual(['/1.0/instances', '/1.0/operations/o1/wait?timeout=-1']);
  });

  test('keep what is known about them when they fail', async () => {
    const failed = { ...operation, status_code: 400, err: 'Command not found', metadata: { return: 127 } };
    answer = ({ url }, response) => {
      if (url!.includes('/wait')) json(response, 200, errorEnvelope(400, 'Command not found'));
      else if (url === '/1.0/operations/o1') json(response, 200, syncEnvelope(failed));
      else json(response, 202, asyncEnvelope('/1.0/operations/o1', operation));
    };
    const running = await client.operation('POST', '/1.0/instances/c1/exec', {});
    await expect(running.wait()).rejects.toThrow('Command not found');
    expect(running.state.metadata).toEqual({ return: 127 });
  });
});

test('the socket is looked up in the environment', () => {
  expect(defaultUnixAddress({ INCUS_SOCKET: '/s', INCUS_DIR: '/d' })).toEqual({ path: '/s', project: undefined });
  expect(defaultUnixAddress({ INCUS_DIR: dir })).toEqual({ path: join(dir, 'unix.socket'), project: undefined });
});
