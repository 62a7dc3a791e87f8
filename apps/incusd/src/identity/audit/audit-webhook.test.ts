import { createHmac, randomBytes } from 'node:crypto';
import { createServer, type IncomingHttpHeaders, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { AuditRecord } from '@incus/api/access/audit.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';

interface Message {
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

const key = randomBytes(32);
const received: Message[] = [];
const refused: Message[] = [];
let status = 204;
let slice: DaemonSlice;
let receiver: Server;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  const answer = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    (status < 300 ? received : refused).push({ headers: request.headers, body: await text(request) });
    response.writeHead(status).end();
  };
  receiver = createServer((request, response) => void answer(request, response));
  await new Promise<void>((resolve) => receiver.listen(0, '127.0.0.1', resolve));
});
afterAll(async () => {
  await slice.dispose();
  receiver.closeAllConnections();
  receiver.close();
});

const recordsOf = ({ body }: Message): AuditRecord[] =>
  (JSON.parse(body) as { readonly data: { readonly records: AuditRecord[] } }).data.records;
const has = (messages: readonly Message[], object: string): boolean =>
  messages.flatMap(recordsOf).some(({ entry }) => entry.objects.includes(object));

test('every record arrives, in order and signed, also those from before and from while the receiver refused', async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'before' });
  const url = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}/audit`;
  await slice.ok('PATCH', '/1.0', { config: { 'audit.webhook.url': url, 'audit.webhook.secret': `whsec_${key.toString('base64')}` } });
  await until(() => has(received, '/1.0/projects/before'), 5000, 'the first record');
  status = 503;
  await slice.ok('POST', '/1.0/projects', { name: 'refused' });
  await until(() => has(refused, '/1.0/projects/refused'), 5000, 'an attempt');
  status = 204;
  await until(() => has(received, '/1.0/projects/refused'), 25_000, 'another attempt');
  const ids = received.flatMap(recordsOf).map(({ id }) => id);
  expect(ids).toEqual(ids.map((_, at) => at + 1));
  for (const { headers, body } of received) {
    const signed = `${String(headers['webhook-id'])}.${String(headers['webhook-timestamp'])}.${body}`;
    expect(headers['webhook-signature']).toBe(`v1,${createHmac('sha256', key).update(signed).digest('base64')}`);
  }
  expect(received.map(({ headers }) => headers['webhook-id'])).toContain(refused[0]?.headers['webhook-id']);
}, 60_000);

test('a secret that is none is refused, and never shown', async () => {
  const answer = await slice.ask('PATCH', '/1.0', { config: { 'audit.webhook.secret': 'short' } });
  expect([answer.status, answer.error]).toEqual([400, expect.stringContaining('24 to 64 bytes in Base64')]);
  expect(JSON.stringify(await slice.ok('GET', '/1.0/x-audit?limit=1000'))).not.toContain(key.toString('base64'));
});
