import { execFileSync } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { existsSync, mkdirSync, readdirSync, readFileSync, truncateSync, writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { Agent, request as httpsRequest } from 'node:https';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { StorageBucketFull, StorageBucketKey } from '@incus/api/storage/storage-bucket.js';
import { sandbox } from '@incus/drivers/host/programs/process.js';
import { type Answer, DaemonSlice, freePort } from '../../../../../test/fixtures/daemon-slice.js';
import { archive } from '../../../../../test/fixtures/images/hand-made-tar.js';
import { S3Client } from '../../../../../test/fixtures/s3-client.js';
import { testIf } from '../../../../../test/fixtures/skip.js';
import { until } from '../../../../../test/fixtures/until.js';
import { Log } from '../../core/log.js';
import { BucketUses, type Purpose } from './core/bucket-uses.js';
import type { ObjectStore } from './objects/object-store.js';
import { S3Listener } from './s3/s3-listener.js';
import { hostOf } from './s3/s3-server.js';

const BUCKETS = '/1.0/storage-pools/pool/buckets';
let slice: DaemonSlice;
let port: number;

beforeAll(async () => {
  [slice, port] = await Promise.all([DaemonSlice.start(), freePort()]);
  await slice.ok('POST', '/1.0/storage-pools', { name: 'pool', driver: 'dir' });
  await slice.ok('PATCH', '/1.0', { config: { 'core.storage_buckets_address': `127.0.0.1:${port}` } });
});
afterAll(() => slice.dispose());

const create = async (name: string, config = {}, query = ''): Promise<S3Client> =>
  new S3Client(port, await slice.ok<StorageBucketKey>('POST', `${BUCKETS}${query}`, { name, config }));
const errorOf = async (...request: Parameters<DaemonSlice['ask']>): Promise<string> => (await slice.ask(...request)).error;
const upload = (backup: Buffer, name: string): Promise<Answer> =>
  slice.ask('POST', BUCKETS, backup, { 'content-type': 'application/octet-stream', 'x-incus-name': name });
const volumeOf = (name: string): string => join(slice.dir, 'storage-pools/pool/buckets', `default_${name}`);

describe('the API', () => {
  test('creates, changes and deletes a bucket and its keys, with events', async () => {
    const before = slice.events.length;
    await create('first', { 'user.a': 'b' });
    await slice.ok('PATCH', `${BUCKETS}/first`, { config: { size: '1MiB' }, description: 'text' });
    await slice.ok('POST', `${BUCKETS}/first/keys`, { name: 'reader', role: 'read-only', 'access-key': 'a', 'secret-key': 's' });
    await slice.ok('PUT', `${BUCKETS}/first/keys/reader`, { role: 'admin', 'access-key': 'a' });
    expect(await slice.ok('GET', `${BUCKETS}/first?recursion=1`)).toMatchObject({
      ...{ config: { size: '1MiB', 'user.a': 'b' }, description: 'text', project: 'default', s3_url: `https://127.0.0.1:${port}/first` },
      keys: [{ name: 'admin' }, { name: 'reader', role: 'admin', 'secret-key': expect.stringMatching(/^\w{40}$/) }],
    });
    expect(await errorOf('DELETE', '/1.0/storage-pools/pool')).toContain('in use');
    expect((await slice.ask('PUT', `${BUCKETS}/first`, {}, { 'if-match': 'old' })).status).toBe(412);
    await slice.ok('DELETE', `${BUCKETS}/first/keys/reader`);
    await slice.ok('DELETE', `${BUCKETS}/first`);
    expect(existsSync(volumeOf('first'))).toBe(false);
    const [bucket, key] = [`${BUCKETS}/first`, `${BUCKETS}/first/keys/reader`];
    const events = [`created ${bucket}`, `updated ${bucket}`, `key-created ${key}`, `key-updated ${key}`, `key-deleted ${key}`];
    expect(slice.actions().slice(before)).toEqual([...events, `deleted ${bucket}`].map((event) => `storage-bucket-${event}`));
  });

  test('refuses invalid names, keys and options', async () => {
    const { key } = await create('rules');
    for (const name of ['ab', '.abc', 'a b c', 'a/b/c', 'ABC']) expect(await errorOf('POST', BUCKETS, { name })).toContain('Bucket name');
    expect(await errorOf('POST', BUCKETS, { name: 'other', config: { 'snapshots.schedule': '@daily' } })).toContain('Invalid option');
    expect(await errorOf('POST', `${BUCKETS}/rules/keys`, { name: 'k', role: 'root' })).toBe('Invalid key role');
    expect(await errorOf('POST', `${BUCKETS}/rules/keys`, { name: 'admin', role: 'admin' })).toContain('name already exists');
    expect(await errorOf('POST', `${BUCKETS}/rules/keys`, { ...key, name: 'k' })).toContain('access key already exists');
    expect(await errorOf('PATCH', '/1.0', { config: { 'core.storage_buckets_address': await slice.listen() } })).toContain('Cannot listen');
    expect((await new S3Client(port, key).ask('HEAD', '/rules')).status).toBe(200);
  });

  test('keeps the buckets of projects apart, and deletes them with a project only by force', async () => {
    await slice.ok('POST', '/1.0/projects', { name: 'own' });
    await slice.ok('POST', '/1.0/projects', { name: 'borrowing', config: { 'features.storage.buckets': 'false' } });
    await create('of-own', { size: '1MiB' }, '?project=own');
    await create('borrowed', {}, '?project=borrowing');
    expect(await slice.ok('GET', `${BUCKETS}?project=own`)).toEqual([`${BUCKETS}/of-own?project=own`]);
    expect(await slice.ok('GET', `${BUCKETS}?all-projects=true`)).toEqual(
      expect.arrayContaining([`${BUCKETS}/borrowed`, `${BUCKETS}/of-own?project=own`]),
    );
    expect(await errorOf('POST', BUCKETS, { name: 'of-own' })).toContain('already exists');
    expect(await slice.ok('GET', '/1.0/projects/own/state')).toMatchObject({ resources: { disk: { Usage: 1 << 20 } } });
    expect(await errorOf('DELETE', '/1.0/projects/own')).toContain('empty');
    await slice.ok('DELETE', '/1.0/projects/own?force=1');
    expect(readdirSync(join(volumeOf(''), '..'))).not.toContain('own_of-own');
  });

  test('hides secret keys and backups from a client that may only look', async () => {
    const { key } = await create('secret');
    await slice.outcome(await slice.ask('POST', `${BUCKETS}/secret/backups`, { name: 'b' }));
    await slice.ok('POST', '/1.0/projects', { name: 'guest', config: { 'features.storage.buckets': 'false' } });
    await slice.listen();
    const client = await slice.client('guest');
    const certificate = client.certificate.certificate.replaceAll(/-----[^-]+-----|\s/g, '');
    await slice.ok('POST', '/1.0/certificates', { type: 'client', name: 'guest', certificate, restricted: true, projects: ['guest'] });
    for (const path of ['?recursion=2&', '/secret?recursion=1&', '/secret/keys?recursion=1&', '/secret/keys/admin?']) {
      const shown = JSON.stringify((await slice.askTls(client, 'GET', `${BUCKETS}${path}project=guest`)).metadata);
      expect([shown.includes(key['access-key']), shown.includes(key['secret-key'])]).toEqual([true, false]);
    }
    for (const query of ['?project=guest', ''])
      expect((await slice.askTls(client, 'GET', `${BUCKETS}/secret/backups/b/export${query}`)).status).toBe(403);
    await slice.ok('POST', '/1.0/projects', { name: 'apart' });
    await slice.ok('POST', `${BUCKETS}?project=apart`, { name: 'unseen' });
    const everywhere = `${BUCKETS}?recursion=1&all-projects=true`;
    const lists = [await slice.ok('GET', everywhere), (await slice.askTls(client, 'GET', everywhere)).metadata];
    expect(lists.map((list) => JSON.stringify(list).includes('unseen'))).toEqual([true, false]);
  });

  test("gives a bucket the pool's volume.size, which also lets it be recovered under a disk limit", async () => {
    await slice.ok('POST', '/1.0/projects', { name: 'limited', config: { 'limits.disk': '1GiB' } });
    await create('counted', { size: '1MiB' }, '?project=limited');
    await slice.ok('POST', '/internal/sql', { database: 'global', query: "DELETE FROM storage_buckets WHERE name = 'counted'" });
    const recover = (): Promise<string> => errorOf('POST', '/internal/recover/import', { pools: [{ name: 'pool' }] });
    expect(await recover()).toContain('Set "volume.size" on the pool');
    await slice.ok('PATCH', '/1.0/storage-pools/pool', { config: { 'volume.size': '2MiB' } });
    expect(await recover()).toBe('');
    await create('preset', {}, '?project=limited');
    await slice.ok('PATCH', '/1.0/storage-pools/pool', { config: { 'volume.size': '' } });
    expect(await slice.ok('GET', `${BUCKETS}?recursion=1&project=limited`)).toMatchObject([1, 2].map(() => ({ config: { size: '2MiB' } })));
  });

  test('recovers a bucket whose row is lost, with a new key', async () => {
    const former = await create('lost');
    await former.ask('PUT', '/lost/k', 'kept');
    await slice.ok('POST', '/internal/sql', { database: 'global', query: "DELETE FROM storage_buckets WHERE name = 'lost'" });
    expect(await errorOf('POST', BUCKETS, { name: 'lost' })).toContain('incus admin recover');
    await slice.ok('POST', '/internal/recover/import', { pools: [{ name: 'pool' }] });
    const s3 = new S3Client(port, await slice.ok('GET', `${BUCKETS}/lost/keys/admin`));
    expect([String((await s3.ask('GET', '/lost/k')).body), (await former.ask('GET', '/lost/k')).status]).toEqual(['kept', 403]);
  });
});

describe('the S3 listener', () => {
  test('stores objects with their metadata, and serves ranges and conditions', async () => {
    const s3 = await create('objects');
    const given = { 'content-type': 'text/plain', 'x-amz-meta-color': 'blue', 'cache-control': 'no-store' };
    const { etag = '' } = (await s3.ask('PUT', '/objects/a%20b/c', '0123456789', given)).headers;
    const get = (headers = {}) => s3.ask('GET', '/objects/a%20b/c', '', headers);
    expect((await get()).headers).toMatchObject({ ...given, etag: '"781e5e245d69b566979b86e28d23f2c7"' });
    for (const [range, part] of Object.entries({ '2-4': '234', '7-': '789', '-2': '89', '8-99': '89' }))
      expect(String((await get({ range: `bytes=${range}` })).body)).toBe(part);
    const answers = [await get({ range: 'bytes=10-' }), await get({ 'if-none-match': etag }), await get({ 'if-match': '"x"' })];
    expect(answers.map(({ status }) => status)).toEqual([416, 304, 412]);
    const creations = await Promise.all([1, 2, 3].map((one) => s3.ask('PUT', '/objects/lock', `${one}`, { 'if-none-match': '*' })));
    expect(creations.map(({ status }) => status).sort((a, b) => a - b)).toEqual([200, 412, 412]);
    await s3.ask('PUT', '/objects/copy', '', { 'x-amz-copy-source': '/objects/a%20b/c' });
    expect((await s3.ask('HEAD', '/objects/copy')).headers).toMatchObject({ ...given, etag });
    await s3.ask('POST', '/objects?delete', '<Delete><Object><Key>a b/c</Key></Object><Object><Key>lock</Key></Object></Delete>');
    expect((await s3.ask('GET', '/objects?list-type=2')).all('Key')).toEqual(['copy']);
  });

  test('joins the parts of an upload, and only those of its own key', async () => {
    const s3 = await create('parts');
    const [id] = (await s3.ask('POST', '/parts/big?uploads')).all('UploadId');
    const tags: string[] = [];
    for (const part of [1, 2])
      tags.push((await s3.ask('PUT', `/parts/big?partNumber=${part}&uploadId=${id}`, `part${part}`)).headers.etag ?? '');
    const complete = (key: string, list: readonly string[]) => {
      const parts = list.map((tag, at) => `<Part><PartNumber>${at + 1}</PartNumber><ETag>${tag}</ETag></Part>`);
      return s3.ask('POST', `/parts/${key}?uploadId=${id}`, `<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`);
    };
    expect([(await s3.ask('GET', `/parts/big?uploadId=${id}`)).all('ETag'), (await s3.ask('GET', '/parts?uploads')).all('Key')]).toEqual([
      tags,
      ['big'],
    ]);
    expect([(await complete('other', tags)).code, (await complete('big', tags.toReversed())).code]).toEqual([
      'NoSuchUpload',
      'InvalidPart',
    ]);
    expect((await s3.ask('DELETE', '/parts/big?uploadId=..')).code).toBe('NoSuchUpload');
    expect((await complete('big', tags)).all('ETag')).toEqual([expect.stringMatching(/-2"$/)]);
    expect([String((await s3.ask('GET', '/parts/big')).body), (await s3.ask('GET', '/parts?uploads')).all('Key')]).toEqual([
      'part1part2',
      [],
    ]);
  });

  test("keeps a key out of other tenants' buckets, also with the same access key", async () => {
    const [mine, theirs] = [await create('mine'), await create('theirs')];
    await theirs.ask('PUT', '/theirs/k', 'private');
    const twin = { name: 'twin', role: 'admin', 'access-key': theirs.key['access-key'] };
    const impostor = new S3Client(port, await slice.ok('POST', `${BUCKETS}/mine/keys`, twin));
    expect((await mine.ask('GET', '/theirs/k')).body).toEqual((await mine.ask('GET', '/missing/k')).body);
    expect([(await impostor.ask('GET', '/theirs/k')).code, (await impostor.ask('GET', '/')).all('Name')]).toEqual([
      'SignatureDoesNotMatch',
      ['mine'],
    ]);
    for (const path of ['../../default_theirs/data/k', '..%2F..%2Fdefault_theirs%2Fdata%2Fk']) {
      const answers = [await mine.ask('GET', `/mine/${path}`), await mine.ask('PUT', `/mine/${path}`, 'x')];
      answers.push(
        await mine.ask('PUT', '/mine/copy', '', { 'x-amz-copy-source': `mine/${path}` }),
        await mine.ask('DELETE', `/mine/${path}`),
      );
      expect(answers.map(({ status }) => status)).toEqual([404, 400, 404, 204]);
    }
    expect((await mine.ask('PUT', '/mine/copy', '', { 'x-amz-copy-source': 'theirs/k' })).code).toBe('AccessDenied');
    expect((await mine.ask('GET', '/mine?prefix=..%2F..%2Fdefault_theirs%2Fdata%2F')).all('Key')).toEqual([]);
    expect(String((await theirs.ask('GET', '/theirs/k')).body)).toBe('private');
  });

  test('lets a read-only key only read, and a deleted key nothing', async () => {
    await (await create('roles')).ask('PUT', '/roles/k', 'x');
    const s3 = new S3Client(port, await slice.ok('POST', `${BUCKETS}/roles/keys`, { name: 'reader', role: 'read-only' }));
    for (const line of ['PUT /roles/k', 'DELETE /roles/k', 'POST /roles/k?uploads', 'POST /roles?delete', 'GET /roles?uploads'])
      expect([line, (await s3.ask(...(line.split(' ') as [string, string]))).code]).toEqual([line, 'AccessDenied']);
    expect((await s3.ask('GET', '/roles/k')).status).toBe(200);
    await slice.ok('DELETE', `${BUCKETS}/roles/keys/reader`);
    expect((await s3.ask('GET', '/roles/k')).status).toBe(403);
  });

  test('changes nothing for a wrong checksum, a full bucket or a missing feature', async () => {
    const s3 = await create('strict', { size: '64KiB' });
    const put = async (target: string, body: string, headers = {}): Promise<string> =>
      (await s3.ask('PUT', `/strict/${target}`, body, headers)).code;
    await put('k', 'old');
    expect(await put('k', 'new', { 'x-amz-content-sha256': '0'.repeat(64) })).toBe('XAmzContentSHA256Mismatch');
    expect(await put('k', 'new', { 'content-md5': 'AAAAAAAAAAAAAAAAAAAAAA==' })).toBe('BadDigest');
    expect(await put('k', 'x'.repeat(1 << 20))).toBe('QuotaExceeded');
    for (const name of ['x-amz-server-side-encryption', 'x-amz-acl', 'x-amz-object-lock-mode'])
      expect(await put('k', 'new', { [name]: 'x' })).toBe('NotImplemented');
    expect([await put('k?tagging', '<Tagging/>'), String((await s3.ask('GET', '/strict/k')).body)]).toEqual(['NotImplemented', 'old']);
    await slice.ok('PATCH', `${BUCKETS}/strict`, { config: { size: '2MiB' } });
    expect(await put('k', 'x'.repeat(1 << 20))).toBe('');
  });

  test('joins parts only if the size and the checksum of the object match', async () => {
    const s3 = await create('sums');
    const complete = async (headers: Record<string, string>): Promise<string> => {
      const [id] = (await s3.ask('POST', '/sums/k?uploads')).all('UploadId');
      let parts = '';
      for (const [number, text] of Object.entries({ 1: '1234', 2: '56789' })) {
        const { etag } = (await s3.ask('PUT', `/sums/k?partNumber=${number}&uploadId=${id}`, text)).headers;
        parts += `<Part><PartNumber>${number}</PartNumber><ETag>${etag}</ETag></Part>`;
      }
      return (await s3.ask('POST', `/sums/k?uploadId=${id}`, `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`, headers)).code;
    };
    expect(await complete({ 'x-amz-mp-object-size': '8' })).toBe('InvalidRequest');
    expect(await complete({ 'x-amz-checksum-crc32': 'AAAAAA==' })).toBe('BadDigest');
    expect(await complete({ 'x-amz-checksum-crc32': 'rBMwBw==', 'x-amz-checksum-type': 'FULL_OBJECT' })).toBe('BadDigest');
    expect((await s3.ask('HEAD', '/sums/k')).status).toBe(404);
    expect(await complete({ 'x-amz-checksum-crc32': 'y/Q5Jg==', 'x-amz-mp-object-size': '9' })).toBe('');
    expect(await complete({ 'x-amz-checksum-crc32': 'rBMwBw==-2' })).toBe('');
  });

  test('returns the checksums of objects, parts and copies, and refuses a damaged object', async () => {
    const s3 = await create('kept');
    const checksumOf = async (key: string, headers = {}): Promise<unknown[]> => {
      const answer = await s3.ask('GET', `/kept/${key}`, '', { 'x-amz-checksum-mode': 'ENABLED', ...headers });
      return [answer.headers['x-amz-checksum-crc32'], answer.headers['x-amz-checksum-type']];
    };
    const whole = ['y/Q5Jg==', 'FULL_OBJECT'];
    const put = await s3.ask('PUT', '/kept/k', '123456789', { 'x-amz-checksum-crc32': 'y/Q5Jg==' });
    expect([put.headers['x-amz-checksum-crc32'], await checksumOf('k')]).toEqual([whole[0], whole]);
    for (const headers of [{ range: 'bytes=0-1' }, { 'x-amz-checksum-mode': '' }])
      expect(await checksumOf('k', headers)).toEqual([undefined, undefined]);

    const [id] = (await s3.ask('POST', '/kept/joined?uploads', '', { 'x-amz-checksum-algorithm': 'CRC32' })).all('UploadId');
    let parts = '';
    for (const [number, text] of Object.entries({ 1: '1234', 2: '56789' })) {
      const { etag, 'x-amz-checksum-crc32': sum } = (await s3.ask('PUT', `/kept/joined?partNumber=${number}&uploadId=${id}`, text)).headers;
      parts += `<Part><PartNumber>${number}</PartNumber><ETag>${etag}</ETag><ChecksumCRC32>${String(sum)}</ChecksumCRC32></Part>`;
    }
    const complete = (list: string) =>
      s3.ask('POST', `/kept/joined?uploadId=${id}`, `<CompleteMultipartUpload>${list}</CompleteMultipartUpload>`);
    expect((await complete(parts.replace(/CRC32>[^<]+/, 'CRC32>AAAAAA=='))).code).toBe('InvalidPart');
    expect([(await complete(parts)).all('ChecksumCRC32'), await checksumOf('joined')]).toEqual([
      ['rBMwBw==-2'],
      ['rBMwBw==-2', 'COMPOSITE'],
    ]);
    await s3.ask('PUT', '/kept/copy', '', { 'x-amz-copy-source': 'kept/joined' });
    expect(await checksumOf('copy')).toEqual(whole);

    writeFileSync(join(volumeOf('kept'), 'data/k'), '123456780');
    const answers = [await s3.ask('GET', '/kept/k'), await s3.ask('PUT', '/kept/copy', '', { 'x-amz-copy-source': 'kept/k' })];
    expect(answers.map((answer) => [answer.status, answer.all('Message')])).toEqual(
      [0, 1].map(() => [500, [expect.stringContaining('is damaged')]]),
    );
    expect(await slice.outcome(await slice.ask('POST', `${BUCKETS}/kept/backups`, { name: 'b' }))).toContain('"k" is damaged');

    await s3.ask('DELETE', '/kept/k');
    expect(await slice.outcome(await slice.ask('POST', `${BUCKETS}/kept/backups`, { name: 'b' }))).toBe('');
    const backup = readFileSync(join(slice.dir, 'backups/buckets/pool/default_kept/b'));
    await slice.ok('DELETE', `${BUCKETS}/kept`);
    expect(await slice.outcome(await upload(backup, 'kept'))).toBe('');
    expect([await checksumOf('copy'), await checksumOf('joined')]).toEqual([whole, whole]);
  });

  test('keeps room for writes and exports while every read is taken', async () => {
    const [uses, bucket] = [new BucketUses(), { id: 'busy', open: async () => ({}) as ObjectStore }];
    const gate = new EventEmitter();
    const opened = once(gate, 'open');
    const hold = (purpose: Purpose): Promise<void> =>
      uses.use(bucket, purpose, new AbortController().signal, async () => void (await opened));
    const held = Array.from({ length: 96 }, () => hold('read'));
    await expect(hold('read')).rejects.toThrow('96 reads');
    held.push(...Array.from({ length: 32 }, () => hold('write')));
    await expect(hold('write')).rejects.toThrow('128 requests');
    held.push(hold('daemon'));
    gate.emit('open');
    await Promise.all(held);
    await hold('read');
  });

  test('disconnects a client that keeps sending after it has failed to authenticate', async () => {
    const agent = new Agent({ keepAlive: true, rejectUnauthorized: false });
    const sent = httpsRequest({ host: '127.0.0.1', port, method: 'PUT', path: '/objects/k', agent });
    const writer = setInterval(() => sent.write('x'), 100);
    const closed = new Promise((resolve) => sent.on('error', resolve).on('close', resolve));
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    await closed;
    clearInterval(writer);
    expect(response.statusCode).toBe(403);
  }, 15_000);

  test('counts connections by IPv4 address and by IPv6 /64', () => {
    const addresses = ['2001:db8::1', '2001:db8::5:0:0:2', '2001:db8:0:1::1', '::ffff:192.0.2.1', '192.0.2.1', '::ffff:192.0.2.2'];
    const hosts = addresses.map(hostOf);
    expect(hosts.map((host) => hosts.indexOf(host))).toEqual([0, 0, 2, 3, 3, 5]);
  });

  test('logs a failure of the disk during a download, but not a client that disconnects', async () => {
    const s3 = await create('failing');
    await s3.ask('PUT', '/failing/k', Buffer.alloc(32 << 20));
    const logged = jest.spyOn(slice.get<Log>(Log.token as never), 'error');
    for (const isDiskError of [false, true]) {
      const { sent, answer } = s3.begin('GET', '/failing/k', {});
      const outcome = answer.catch(() => 'broken');
      await once(sent.end(), 'response');
      if (isDiskError) truncateSync(join(volumeOf('failing'), 'data/k'));
      else sent.destroy();
      expect(await outcome).toBe('broken');
      await s3.ask('HEAD', '/failing');
    }
    await until(() => logged.mock.calls.length > 0, 5000, 'the log line');
    expect(logged.mock.calls).toEqual([
      [{ err: expect.objectContaining({ message: expect.stringContaining('truncated') }) }, expect.anything()],
    ]);
    logged.mockRestore();
  });

  testIf(process.getuid?.() === 0 && sandbox.sidecar !== '', 'needs root and the native helper')(
    'runs without privileges, and sees only the buckets that it serves',
    async () => {
      const s3 = await create('confined');
      await s3.ask('PUT', '/confined/k', 'text');
      const proc = `/proc/${slice.get(S3Listener).pid}`;
      expect(readFileSync(`${proc}/status`, 'utf8')).toMatch(/Uid:\t65523\t65523\t[^]*CapPrm:\t0+\n[^]*Seccomp:\t2/);
      expect(existsSync(`${proc}/root${slice.dir}/server.key`)).toBe(false);
      expect(readFileSync(`${proc}/mountinfo`, 'utf8')).toContain('default_confined');
      // As an earlier release writes it, after a rollback.
      mkdirSync(join(volumeOf('confined'), 'data/old'), { mode: 0o700 });
      writeFileSync(join(volumeOf('confined'), 'data/old/k'), 'of root', { mode: 0o600 });
      expect((await s3.ask('GET', '/confined/old/k')).code).toBe('ServiceUnavailable');
      expect(String((await s3.ask('GET', '/confined/old/k')).body)).toBe('of root');
      await slice.ok('DELETE', `${BUCKETS}/confined`);
      expect(readFileSync(`${proc}/mountinfo`, 'utf8')).not.toContain('default_confined');
    },
  );

  test('comes back after a kill with its keys and sizes, and ends with its address', async () => {
    const [s3, listener] = [await create('killed', { size: '1MiB' }), slice.get(S3Listener)];
    await s3.ask('PUT', '/killed/k', Buffer.alloc(600_000));
    const first = listener.pid!;
    process.kill(first, 'SIGKILL');
    await until(() => ![first, undefined].includes(listener.pid), 20_000, 'a new process');
    expect((await s3.ask('PUT', '/killed/more', Buffer.alloc(600_000))).code).toBe('QuotaExceeded');
    const second = listener.pid!;
    await slice.ok('PATCH', '/1.0', { config: { 'core.storage_buckets_address': '' } });
    expect(existsSync(`/proc/${second}`)).toBe(false);
    await slice.ok('PATCH', '/1.0', { config: { 'core.storage_buckets_address': `127.0.0.1:${port}` } });
    expect((await s3.ask('GET', '/killed/k')).body.length).toBe(600_000);
  });

  test('ends a stalled upload when its bucket is deleted', async () => {
    const { sent, answer } = (await create('stalled')).begin('PUT', '/stalled/k', { 'content-length': '10', expect: '100-continue' });
    const outcome = answer.catch(() => 'disconnected');
    await once(sent, 'continue');
    await slice.ok('DELETE', `${BUCKETS}/stalled`);
    expect([await outcome, existsSync(volumeOf('stalled'))]).toEqual(['disconnected', false]);
  });
});

describe('a backup', () => {
  test('brings back objects, metadata, keys and configuration', async () => {
    const s3 = await create('saved', { size: '1MiB' });
    const keys = [`${'long'.repeat(40)}/%C3%A9`, 'folder/'];
    for (const key of keys) await s3.ask('PUT', `/saved/${key}`, key.endsWith('/') ? '' : 'text', { 'x-amz-meta-a': 'b' });
    expect(await slice.outcome(await slice.ask('POST', `${BUCKETS}/saved/backups`, {}))).toBe('');
    expect(await slice.outcome(await slice.ask('POST', `${BUCKETS}/saved/backups/backup0`, { name: 'b' }))).toBe('');
    const file = join(slice.dir, 'backups/buckets/pool/default_saved/b');
    expect(execFileSync('tar', ['-xOf', file, '--warning=none', '--wildcards', 'backup/bucket/*'], { encoding: 'utf8' })).toBe('text');
    expect(await slice.outcome(await upload(readFileSync(file), 'restored'))).toBe('');
    const [saved, restored] = await Promise.all(
      ['saved', 'restored'].map((name) => slice.ok<StorageBucketFull>('GET', `${BUCKETS}/${name}?recursion=1`)),
    );
    expect([restored?.config, restored?.keys, saved?.backups.map(({ name }) => name)]).toEqual([saved?.config, saved?.keys, ['b']]);
    for (const key of keys) expect((await s3.ask('GET', `/restored/${key}`)).headers['x-amz-meta-a']).toBe('b');
    await slice.ok('DELETE', `${BUCKETS}/saved`);
    expect(existsSync(file)).toBe(false);
  });

  test('is imported with keys that only Incus creates, and with a size that holds its objects if the project allows it', async () => {
    const index = { name: 'backup/index.yaml', data: 'name: grown\nconfig: {bucket: {config: {size: 8KiB}}}\n' };
    const keys = ['a', 'a.meta/b', 'c.meta/d'];
    const backup = archive(index, ...keys.map((key) => ({ name: `backup/bucket/${key}`, data: key })));
    await slice.ok('POST', '/1.0/projects', { name: 'small', config: { 'limits.disk': '16KiB' } });
    const limited = await slice.ask('POST', `${BUCKETS}?project=small`, backup, { 'content-type': 'application/octet-stream' });
    expect(await slice.outcome(limited)).toContain('limits.disk');
    expect(await slice.outcome(await upload(backup, ''))).toBe('');
    expect(await slice.ok('GET', `${BUCKETS}/grown`)).toMatchObject({ config: { size: '1MiB' } });
    const s3 = new S3Client(port, await slice.ok('POST', `${BUCKETS}/grown/keys`, { name: 'k', role: 'admin' }));
    for (const key of keys) expect(String((await s3.ask('GET', `/grown/${key}`)).body)).toBe(key);
  });

  test('is not made of an object that no import would accept', async () => {
    await create('odd');
    writeFileSync(join(volumeOf('odd'), 'data/k'), '');
    const meta = { etag: 'e', size: 0, last_modified: '2026-01-02T03:04:05Z', user_meta: { a: 'x'.repeat(4000) } };
    writeFileSync(join(volumeOf('odd'), 'data/k.meta'), JSON.stringify(meta));
    expect(await slice.outcome(await slice.ask('POST', `${BUCKETS}/odd/backups`, {}))).toContain('"k" cannot be exported');
  });

  test.each([
    [{ name: 'backup/bucket/../../escaped', data: 'x' }, '".."'],
    [{ name: 'backup/bucket/link', type: '2', link: 'elsewhere' }, 'not a plain file'],
  ])('with the entry %#, which is not allowed, leaves no bucket', async (entry, reason) => {
    const index = { name: 'backup/index.yaml', data: 'name: bad\nconfig: {bucket: {config: {size: 64KiB}}}\n' };
    expect(await slice.outcome(await upload(archive(index, entry), ''))).toContain(reason);
    expect([(await slice.ask('GET', `${BUCKETS}/bad`)).status, existsSync(volumeOf('bad'))]).toEqual([404, false]);
  });
});

test('a start removes the data of an interrupted creation or deletion, and keeps a bucket that has its row', async () => {
  const s3 = await create('committed');
  await s3.ask('PUT', '/committed/k', 'x');
  mkdirSync(volumeOf('halfway'));
  for (const name of ['committed', 'halfway']) slice.leaveRecord({ pool: 'pool', project: 'default', name, type: 'bucket' }, {});
  await slice.stop();
  slice = await DaemonSlice.start(slice.dir);
  expect([(await s3.ask('GET', '/committed/k')).status, existsSync(volumeOf('halfway')), slice.local.journal.list()]).toEqual([
    200,
    false,
    [],
  ]);
});

test('an export of a bucket is of one instant, and a write during it waits', async () => {
  const s3 = await create('busy');
  await s3.ask('PUT', '/busy/count', 'before');
  const { snapshots } = slice.pools;
  const capture = snapshots.captureByCopy!.bind(snapshots);
  let written: Promise<unknown> | undefined;
  const spy = jest.spyOn(snapshots, 'captureByCopy').mockImplementation(async (...order) => {
    written = s3.ask('PUT', '/busy/count', 'later');
    await until(() => readdirSync(join(volumeOf('busy'), '.staging')).length === 2, 5_000, 'the staged object');
    return capture(...order);
  });
  expect(await slice.outcome(await slice.ask('POST', `${BUCKETS}/busy/backups`, { name: 'b', compression_algorithm: 'none' }))).toBe('');
  spy.mockRestore();
  await written;
  const file = join(slice.dir, 'backups/buckets/pool/default_busy/b');
  expect(execFileSync('tar', ['-xOf', file, 'backup/bucket/count']).toString()).toBe('before');
  expect(readFileSync(join(volumeOf('busy'), 'data/count'), 'utf8')).toBe('later');
});
