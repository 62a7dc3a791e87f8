import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { FILE_BYTES, jsonLines, logTail } from './bundle-files.js';
import { KnownSecrets } from './known-secrets.js';
import { Redactor } from './redactor.js';

const redactor = new Redactor(
  new KnownSecrets([
    ['environment.DB_PASSWORD', 'SECRET'],
    ['environment.GREETING', 'say "SECRE" twice'],
    ['user.first', 'overlap-ab'],
    ['user.second', 'ap-abSECRE'],
    ['cloud-init.user-data', '#cloud-config\nruncmd:\n  - login SECRE-9\n'],
    ['audit.webhook.url', 'https://hooks.example/T0/SECRE'],
    ['user.short', 'prefix-SECRE'],
    ['user.long', 'prefix-SECRE-and-more'],
    ['user.stage', 'default'],
    ['limits.memory', '12345678MiB'],
  ]),
);

test.each([
  'could not log in with SECRET',
  String.raw`invalid value "say \"SECRE\" twice"`,
  'overlap-abSECRE',
  'prefix-SECRE-but-different',
  'line 3: - login SECRE-9',
  'POST /T0/SECRE failed',
  'GET https://user:SE/CRE@SECRE@images.example/x',
  'GET /1.0/operations/1/websocket?secret=SECRE',
  'GET https://s3.example/x?X-Amz-Signature=SECRE&project=p',
  'password: my SECRE phrase',
  String.raw`body was {\"client_secret\":\"SECRE\"}`,
  'lxc.environment = NAME=SECRE',
  'mysql --password SECRE',
  'Authorization: Bearer SECRE',
  'sent Basic SECREabcd==',
  'joining with eyJzZXJ2ZXJfbmFtZSI6SECREabcdef==',
  `unknown incus_${'SECRE'.padEnd(43, 'x')}`,
  'SECREabcdefghijklmnopqrstuvwxyz0123456789+/ABCDEFGHIJKLMNOPQRSTU',
  JSON.stringify({ err: { message: 'bad -----BEGIN EC PRIVATE KEY-----\nSECRE\n-----END EC PRIVATE KEY-----' } }),
  JSON.stringify({ request: { environment: { NAME: 'SECRE' }, config: { 'user.pin': 'SECRE', 'peers.a.key': 'SECRE' } } }),
  '{"msg":"a line that a crash cut off","token":"SECRE',
])('removes the secret from %s', (line) => {
  expect(redactor.logLine(line)).not.toContain('SECRE');
  expect(redactor.logLine(line)).toContain('[redacted]');
});

test.each([
  'GET https://10.0.0.1:8443/1.0/instances?project=default&recursion=1',
  JSON.stringify({ level: 50, instance: 'web', config: { 'limits.memory': '12345678MiB' }, msg: 'could not delete expired tokens' }),
])('keeps %s', (line) => {
  expect(redactor.logLine(line)).toBe(line);
});

test('a long log keeps its last whole lines, and a long list is cut', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'incus-ts-tail-'));
  try {
    writeFileSync(join(folder, 'log'), `password=${'x '.repeat(100)}\nlast line\n`);
    expect(await logTail(redactor, join(folder, 'log'), 50)).toBe('last line\n');
  } finally {
    rmSync(folder, { recursive: true });
  }
  const list = await jsonLines(new Redactor(new KnownSecrets([])), Array(500).fill('x '.repeat(5000)));
  expect(list.length).toBeLessThan(FILE_BYTES + 100);
  expect(list.slice(-100)).toContain('[cut:');
});

test('long values, and very many of them, are cut before they are searched', () => {
  const hostile = new Redactor(new KnownSecrets([['user.x', `${'a'.repeat(500_000)}b`]]));
  expect(hostile.json({ 'image.description': `${'a'.repeat(500_000)}c`, name: 'web' })).toBe('{"image.description":"[cut]","name":"web"}');
  const values = JSON.parse(hostile.json(Array(1000).fill('://'.repeat(5000)))) as string[];
  expect(values.filter((value) => value !== '[cut]').length).toBeLessThan(50);
});
