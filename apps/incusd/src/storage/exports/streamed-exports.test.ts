import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, renameSync, writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { buffer, json } from 'node:stream/consumers';
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import type { Operation } from '@incus/api/server/operation.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { DescriptionKeeper } from '../../instances/exports/description-keeper.js';

const BACKUPS = '/1.0/instances/c/backups';
const VOLUMES = '/1.0/storage-pools/pool/volumes/custom';
const DIRECT = { accept: 'application/octet-stream' };
const KEYS = { access_key: 'the-access-key', secret_key: 'the-secret-key' };

let slice: DaemonSlice;
/** The requests that the S3 server got, and how it answers. */
let asked: string[] = [];
let answer: (line: string, response: ServerResponse) => unknown;
const s3 = createServer((incoming, response) => {
  const line = `${incoming.method!} ${incoming.url!}`;
  asked.push(line);
  incoming.resume().once('end', () => answer(line, response));
});
const target = (more: object = {}): object => ({
  ...{ protocol: 's3', url: `http://127.0.0.1:${(s3.address() as AddressInfo).port}`, bucket_name: 'b', path: 'c.tar', ...KEYS },
  ...more,
});

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.ok('POST', '/1.0/storage-pools', { name: 'pool', driver: 'dir' });
  await slice.ok('PUT', '/1.0/profiles/default', { devices: { root: { type: 'disk', path: '/', pool: 'pool' } } });
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: 'c', source: { type: 'none' } }))).toBe('');
  // More than a part of an upload, and than the buffers of a connection.
  writeFileSync(join(slice.dir, 'containers/c/rootfs/data'), randomBytes(17 << 20));
  await slice.ok('POST', VOLUMES, { name: 'v' });
  await once(s3.listen(0, '127.0.0.1'), 'listening');
});
afterEach(async () => {
  asked = [];
  const files = ['backups', 'run'].flatMap((name) => readdirSync(join(slice.dir, name), { recursive: true, encoding: 'utf8' }));
  expect([files.filter((name) => /incus_backup_|instances\/c/.test(name)), await slice.ok('GET', BACKUPS)]).toEqual([[], []]);
});
afterAll(async () => {
  s3.close();
  await slice.dispose();
});

async function download(path: string, post: object): Promise<IncomingMessage> {
  const sent = request({ socketPath: join(slice.dir, 'unix.socket'), method: 'POST', path, headers: DIRECT, agent: false });
  return (await once(sent.end(JSON.stringify(post)), 'response'))[0] as IncomingMessage;
}

const operationOf = ({ headers }: IncomingMessage): string => `/1.0/operations/${String(headers['x-incus-operation'])}`;
async function statusOf(reply: IncomingMessage): Promise<string> {
  await slice.ask('GET', `${operationOf(reply)}/wait`);
  return (await slice.ok<Operation>('GET', operationOf(reply))).status;
}

test('a direct backup is the body of the reply, and the server writes no file for it', async () => {
  const reply = await download(BACKUPS, { compression_algorithm: 'none' });
  expect(readdirSync(join(slice.dir, 'backups')).filter((name) => name.startsWith('incus_backup_'))).toEqual([]);
  const names = execFileSync('tar', ['-t'], { input: await buffer(reply), encoding: 'utf8' }).split('\n');
  expect(names).toEqual(expect.arrayContaining(['backup/index.yaml', 'backup/container/rootfs/data', 'backup/container/backup.yaml']));
  expect(await statusOf(reply)).toBe('Success');
});

test("a backup leaves out the backup.yaml of a snapshot, which has the pool's keys", async () => {
  await slice.get(DescriptionKeeper).settled();
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances/c/snapshots', { name: 'described' }))).toBe('');
  expect(readdirSync(join(slice.dir, 'storage-pools/pool/containers-snapshots/c/described'))).toContain('backup.yaml');
  const reply = await download(BACKUPS, { compression_algorithm: 'none' });
  const names = execFileSync('tar', ['-t'], { input: await buffer(reply), encoding: 'utf8' }).split('\n');
  expect(names.filter((name) => name.endsWith('backup.yaml'))).toEqual(['backup/container/backup.yaml']);
  expect(await slice.outcome(await slice.ask('DELETE', '/1.0/instances/c/snapshots/described'))).toBe('');
});

test('a failure before the first data is an error reply', async () => {
  const path = join(slice.dir, 'storage-pools/pool/containers/c');
  renameSync(path, `${path}-gone`);
  const reply = await download(BACKUPS, { compression_algorithm: 'squashfs' }).finally(() => renameSync(`${path}-gone`, path));
  expect(reply.statusCode).toBeGreaterThanOrEqual(400);
  expect(await json(reply)).toMatchObject({ error: expect.stringMatching(/^Create backup: /) });
});

test('a direct backup that is cancelled has no end', async () => {
  const reply = await download(BACKUPS, { compression_algorithm: 'none' });
  await slice.ok('DELETE', operationOf(reply));
  await expect(buffer(reply)).rejects.toThrow('aborted');
  expect(await statusOf(reply)).toBe('Cancelled');
});

test('a client that disconnects ends its direct backup', async () => {
  const reply = await download(BACKUPS, { compression_algorithm: 'none' });
  reply.destroy();
  expect(await statusOf(reply)).toMatch(/Cancelled|Failure/);
});

test('a direct backup of an instance that is deleted meanwhile has no end', async () => {
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: 'd', source: { type: 'copy', source: 'c' } }))).toBe('');
  const reply = await download('/1.0/instances/d/backups', { compression_algorithm: 'none' });
  expect(await slice.outcome(await slice.ask('DELETE', '/1.0/instances/d'))).toBe('');
  await expect(buffer(reply)).rejects.toThrow('aborted');
  expect(await statusOf(reply)).toBe('Failure');
});

test.each<[string, () => object, Readonly<Record<string, string>>?]>([
  ['No backup name can be set when requesting', () => ({ name: 'x' }), DIRECT],
  ['not a valid content type when a target', () => ({ target: target() }), DIRECT],
  ['No backup name can be set when setting', () => ({ name: 'x', target: target() })],
  ['Unsupported backup target protocol', () => ({ target: target({ protocol: 'ftp' }) })],
  ['needs a URL', () => ({ target: target({ url: 's3.example.com' }) })],
  ['Invalid bucket name', () => ({ target: target({ bucket_name: 'a/b' }) })],
  ['Invalid path', () => ({ target: target({ path: 'a/../b' }) })],
  ['needs a valid access_key', () => ({ target: target({ secret_key: '' }) })],
])('a bad request is refused: %s', async (message, post, headers = {}) => {
  expect(await slice.ask('POST', BACKUPS, post(), headers)).toMatchObject({ status: 400, error: expect.stringContaining(message) });
  expect(asked).toEqual([]);
});

test('a failed upload repeats a part, deletes its parts, and shows no key', async () => {
  answer = (line, response) => {
    if (line.includes('uploads=')) return response.end('<R><UploadId>u</UploadId></R>');
    if (line.includes('partNumber=1')) return response.writeHead(asked.length === 2 ? 503 : 200, { etag: '"e"' }).end();
    if (line.startsWith('DELETE')) return response.writeHead(204).end();
    return response.writeHead(403).end(`<Error><Code>Full</Code><Message>No room for ${KEYS.access_key}</Message></Error>`);
  };
  const begun = await slice.ask('POST', BACKUPS, { compression_algorithm: 'none', target: target() });
  expect(await slice.outcome(begun)).toMatch(/^Create backup: Upload to 127.0.0.1:\d+ failed: HTTP 403: Full: No room for \*\*\*$/);
  const part = (number: number): string => `PUT /b/c.tar?partNumber=${number}&uploadId=u`;
  expect(asked).toEqual(['POST /b/c.tar?uploads=', part(1), part(1), part(2), 'DELETE /b/c.tar?uploadId=u']);
  expect(JSON.stringify(await slice.ok('GET', begun.operation))).not.toMatch(/the-(access|secret)-key/);
});

test.each([
  [307, 'HTTP 307'],
  [200, 'Is it an S3 server?'],
])('an upload fails when a web server answers %i', async (status, message) => {
  answer = (_line, response) => response.writeHead(status, { location: '/elsewhere' }).end('private page');
  const error = await slice.outcome(await slice.ask('POST', `${VOLUMES}/v/backups`, { target: target() }));
  expect([error.endsWith(message), asked]).toEqual([true, ['PUT /b/c.tar']]);
});
