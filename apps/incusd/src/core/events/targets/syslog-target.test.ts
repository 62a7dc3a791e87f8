import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { createServer } from 'node:tls';
import { expect, test } from '@jest/globals';
import { pino } from 'pino';
import { CompanyCertificate } from '../../../../../../test/fixtures/company-certificate.js';
import { until } from '../../../../../../test/fixtures/until.js';
import { type SyslogServer, SyslogTarget } from './syslog-target.js';

/** @returns What the target logged. */
async function send(server: Partial<SyslogServer>, ...messages: string[]): Promise<string> {
  let logged = '';
  const log = pino({}, { write: (line: string) => void (logged += line) });
  const target = new SyslogTarget({ address: '', authority: '', facility: '', hostName: 'h', ...server }, log, undefined);
  for (const message of messages) target.add({ type: 'logging', timestamp: 'T', metadata: { level: 'info', message, context: {} } });
  await target.close();
  return logged;
}

test('over UDP a long event is truncated, later ones arrive, and an unknown scheme sends nothing', async () => {
  const socket = createSocket('udp4').bind(0, '127.0.0.1');
  const lines: string[] = [];
  await once(
    socket.on('message', (line) => lines.push(line.toString())),
    'listening',
  );
  const address = `127.0.0.1:${socket.address().port}`;
  expect(await send({ address: `relp://${address}` }, 'secret')).toContain('invalid syslog address');
  await send({ address, facility: 'local0' }, 'é'.repeat(70_000), 'next');
  await until(() => lines.length >= 2, 2000, 'both events');
  socket.close();
  expect(lines).toEqual([expect.stringMatching(/^<134>.*é \[truncated\]\n$/), expect.stringContaining('"next"')]);
});

test('tls:// sends events only to a server that its CA vouches for', async () => {
  const company = new CompanyCertificate();
  company.remove();
  let received = '';
  const server = createServer(company.tls, (socket) =>
    socket.on('data', (data: Buffer) => (received += data.toString())).on('error', () => undefined),
  );
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  const address = `tls://localhost:${(server.address() as AddressInfo).port}`;
  expect(await send({ address }, 'untrusted')).toContain('certificate');
  expect(await send({ address, authority: company.tls.cert }, 'one', 'two')).toBe('');
  await until(() => received.includes('"two"'), 2000, 'both events');
  server.close();
  expect(received).toMatch(/^<30>.*"one".*\n<30>.*"two".*\n$/);
});
