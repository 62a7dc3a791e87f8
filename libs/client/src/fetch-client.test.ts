import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Operation } from '@incus/api/server/operation.js';
import { errorEnvelope, syncEnvelope } from '@incus/api/values/envelope.js';
import { FetchClient } from './fetch-client.js';

const RUNNING = { id: 'a', status: 'Running', status_code: 103, err: '', metadata: null } as Operation;

const replies: (readonly [status: number, body: unknown])[] = [];
const asked: string[] = [];
const server = createServer((request, response) => {
  asked.push(`${request.url}${request.headers['cache-control'] === 'max-stale' ? ' stale' : ''}`);
  const [status, body] = replies.shift() ?? [];
  if (status === undefined) request.socket.destroy();
  else response.writeHead(status).end(typeof body === 'string' ? body : JSON.stringify(body));
});
const warnings: string[] = [];
let client: FetchClient;

beforeAll(async () => {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  client = new FetchClient({
    baseUrl: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    onWarning: (text) => warnings.push(text),
  });
});
afterAll(() => {
  server.closeAllConnections();
  server.close();
});

test('a wait goes on after the time of one request is over, and reports progress and warnings', async () => {
  const ended = { ...RUNNING, status: 'Success', status_code: 200, metadata: { x_warning: 'Mind this' } };
  replies.push(
    [200, errorEnvelope(500, 'context deadline exceeded')],
    [200, syncEnvelope({ ...RUNNING, description: 'half' })],
    [200, syncEnvelope(ended)],
  );
  const seen: unknown[] = [];
  expect(await client.wait(RUNNING, { onProgress: ({ description }) => seen.push(description) })).toEqual(ended);
  expect([seen, warnings]).toEqual([[undefined, 'half'], ['Mind this']]);
});

test('a wait that is interrupted gets the outcome from the history', async () => {
  const ended = { ...RUNNING, status: 'Success', status_code: 200 };
  replies.push([502, 'Bad Gateway'], [404, errorEnvelope(404, 'Operation not found')], [200, syncEnvelope(ended)]);
  expect(await client.wait(RUNNING)).toEqual(ended);
  expect(asked.at(-1)).toBe('/1.0/x-operations/a');
});

test('a wait that arrives after the operation has expired gets the outcome from the history', async () => {
  const ended = { ...RUNNING, status: 'Success', status_code: 200 };
  const expired = [404, errorEnvelope(404, 'Operation not found')] as const;
  replies.push(expired, expired, [200, syncEnvelope(ended)]);
  expect(await client.wait(RUNNING)).toEqual(ended);
});

test('a failed operation is an error although its reply has the status 200', async () => {
  replies.push([200, errorEnvelope(409, 'It exists')]);
  await expect(client.wait(RUNNING)).rejects.toMatchObject({ status: 409, message: 'It exists' });
});

test("a proxy's error page and a broken connection have clear errors", async () => {
  replies.push([502, '<h1>Bad Gateway</h1>']);
  await expect(client.get('/1.0')).rejects.toMatchObject({ status: 502, message: 'Unexpected reply with HTTP status 502' });
  await expect(client.get('/1.0')).rejects.toMatchObject({ code: 'unreachable' });
});

test('a stale reply is asked for only after the member has refused', async () => {
  replies.push([503, errorEnvelope(503, 'No leader')], [200, syncEnvelope('old')]);
  expect((await client.getEvenIfStale('/1.0')).value).toBe('old');
  expect(asked.slice(-2)).toEqual(['/1.0', '/1.0 stale']);
});
