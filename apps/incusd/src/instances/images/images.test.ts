import { randomBytes } from 'node:crypto';
import { request as httpRequest } from 'node:http';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { type Answer, archive, ImagesSlice, METADATA, sha256, unified } from '../../../../../test/fixtures/images-slice.js';
import { lacks, testUnless } from '../../../../../test/fixtures/skip.js';
import { until } from '../../../../../test/fixtures/until.js';

let slice: ImagesSlice;
beforeEach(async () => {
  slice = await ImagesSlice.start();
});
afterEach(() => slice.stop());

describe('upload', () => {
  test('a unified image becomes visible with what its metadata says', async () => {
    const body = unified('one', '-z');
    const outcome = await slice.outcome(await slice.upload(body));
    const fingerprint = sha256(body);
    expect(outcome).toMatchObject({ status: 'Success', metadata: { fingerprint, size: String(body.length) } });
    expect(await slice.image(fingerprint)).toMatchObject({
      auto_update: false,
      properties: { os: 'Busybox', release: '1.0' },
      public: false,
      expires_at: '2100-01-01T00:00:00Z',
      profiles: ['default'],
      aliases: [],
      architecture: 'x86_64',
      cached: false,
      filename: '',
      fingerprint,
      size: body.length,
      type: 'container',
      created_at: '2023-11-14T22:13:20Z',
      last_used_at: '0001-01-01T00:00:00Z',
      project: 'default',
    });
    expect(slice.files()).toEqual([fingerprint]);
    expect(slice.actions()).toEqual(['image-created']);
  });

  test('headers override what the image says', async () => {
    const headers = {
      'x-incus-public': '1',
      'x-incus-filename': Buffer.from('bíld.tgz').toString('latin1'),
      'x-incus-properties': 'os=Debian&foo=bar+baz',
      'x-incus-aliases': 'alias=a1&alias=x%2Fy',
      'x-incus-profiles': 'profile=default',
    };
    const { metadata } = await slice.outcome(await slice.upload(unified(), headers));
    expect(await slice.image(metadata?.['fingerprint'] ?? '')).toMatchObject({
      public: true,
      filename: 'bíld.tgz',
      properties: { os: 'Debian', foo: 'bar baz', release: '1.0' },
      aliases: [
        { name: 'a1', description: '' },
        { name: 'x/y', description: '' },
      ],
      profiles: ['default'],
    });
    expect(slice.actions()).toEqual(['image-alias-created', 'image-alias-created', 'image-created']);
  });

  testUnless(lacks('xz'))('a split image is hashed over both files and keeps the name of the second', async () => {
    const metadata = archive({ 'metadata.yaml': METADATA }, '-J');
    const rootfs = archive({ 'etc/motd': 'x' }, '-z');
    const outcome = await slice.outcome(
      await slice.uploadForm([
        ['metadata', 'm.tar.xz', metadata],
        ['rootfs', '../r.tar.gz', rootfs],
      ]),
    );
    const fingerprint = sha256(metadata, rootfs);
    expect(outcome.metadata).toEqual({ fingerprint, size: String(metadata.length + rootfs.length) });
    expect(await slice.image(fingerprint)).toMatchObject({
      filename: 'r.tar.gz',
      type: 'container',
      size: metadata.length + rootfs.length,
    });
    expect(slice.files()).toEqual([fingerprint, `${fingerprint}.rootfs`]);
  });

  test('a disk as second part is a virtual machine', async () => {
    const metadata = archive({ 'metadata.yaml': METADATA });
    await slice.outcome(
      await slice.uploadForm([
        ['metadata', 'm', metadata],
        ['rootfs.img', 'disk', Buffer.from('QFI')],
      ]),
    );
    expect(await slice.image(sha256(metadata, Buffer.from('QFI')))).toMatchObject({ type: 'virtual-machine' });
  });

  const wrong: readonly (readonly [string, string, () => Promise<Answer>])[] = [
    ['no metadata', 'Metadata tarball is missing metadata.yaml', () => slice.upload(archive({ 'rootfs/x': '' }))],
    ['no root file system', 'Invalid instance type', () => slice.upload(archive({ 'metadata.yaml': METADATA }))],
    [
      'an unknown architecture',
      "Architecture isn't supported: foo",
      () => slice.upload(archive({ 'metadata.yaml': 'architecture: foo\ncreation_date: 1\n', 'rootfs/x': '' })),
    ],
    [
      'no creation date',
      'Missing creation date',
      () => slice.upload(archive({ 'metadata.yaml': 'architecture: x86_64\n', 'rootfs/x': '' })),
    ],
    ['anything else', 'Unsupported compression', () => slice.upload(Buffer.alloc(5000, 'x'))],
    ['an empty body', 'Unsupported compression', () => slice.upload(Buffer.alloc(0))],
    [
      'another fingerprint than announced',
      /^fingerprints don't match, got [0-9a-f]{64} expected abc$/ as never,
      () => slice.upload(unified(), { 'x-incus-fingerprint': 'abc' }),
    ],
    ['an unknown profile', "Profile 'nope' doesn't exist", () => slice.upload(unified(), { 'x-incus-profiles': 'profile=nope' })],
    ['an unsafe alias', 'Invalid alias name "../x"', () => slice.upload(unified(), { 'x-incus-aliases': 'alias=..%2Fx' })],
    [
      'parts in the wrong order',
      'Invalid multipart image',
      () =>
        slice.uploadForm([
          ['rootfs', 'r', unified()],
          ['metadata', 'm', unified()],
        ]),
    ],
    ['one part only', 'Invalid multipart image', () => slice.uploadForm([['metadata', 'm', unified()]])],
    ['a form without boundary', 'Invalid multipart image', () => slice.upload(unified(), { 'content-type': 'multipart/form-data' })],
    [
      'a form that ends early',
      'Invalid multipart image',
      () =>
        slice.upload(Buffer.from('--BB\r\nContent-Disposition: form-data; name="metadata"\r\n\r\nabc'), {
          'content-type': 'multipart/form-data; boundary=BB',
        }),
    ],
    [
      'names that leave the archive',
      /Unsafe/ as never,
      () => slice.upload(archive({ evil: 'x', 'metadata.yaml': METADATA }, '-P', '--transform=s,evil,../evil,')),
    ],
  ];
  test.each(wrong)('of %s fails and leaves nothing', async (_what, text, upload) => {
    const outcome = await slice.outcome(await upload());
    expect(outcome.err).toMatch(text);
    expect(slice.files()).toEqual([]);
    expect((await slice.ask('GET', '/1.0/images')).json.metadata).toEqual([]);
    expect(slice.actions()).toEqual([]);
  });

  test('the same image twice, one after the other and at once, is there once', async () => {
    const body = unified();
    const outcomes = await Promise.all([0, 1, 2].map(async () => slice.outcome(await slice.upload(body))));
    expect(outcomes.filter((outcome) => outcome.status === 'Success')).toHaveLength(1);
    expect(outcomes.filter((outcome) => outcome.err === 'Image with same fingerprint already exists')).toHaveLength(2);
    expect(slice.files()).toEqual([sha256(body)]);
  });

  test('a taken alias refuses the whole upload', async () => {
    await slice.outcome(await slice.upload(unified('one'), { 'x-incus-aliases': 'alias=a' }));
    const second = unified('two');
    const outcome = await slice.outcome(await slice.upload(second, { 'x-incus-aliases': 'alias=a' }));
    expect(outcome.err).toBe('Alias already exists: a');
    expect((await slice.ask('GET', `/1.0/images/${sha256(second)}`)).status).toBe(404);
    expect(slice.files()).toHaveLength(1);
  });

  test('one that breaks off leaves nothing', async () => {
    await new Promise<void>((resolve) => {
      const request = httpRequest({
        socketPath: join(slice.dir, 'unix.socket'),
        method: 'POST',
        path: '/1.0/images',
        headers: { 'content-type': 'application/octet-stream', 'content-length': '1000000' },
      });
      request.on('error', () => undefined);
      request.on('close', resolve);
      request.write(unified());
      void until(() => slice.files().length === 1, 10_000, 'the upload to begin').then(() => request.destroy());
    });
    await until(() => slice.files().length === 0, 10_000, 'the leftovers to go');
    expect((await slice.ask('GET', '/1.0/images')).json.metadata).toEqual([]);
  });

  test('into a project that does not exist is refused', async () => {
    expect(await slice.upload(unified(), {}, { query: '?project=nope' })).toMatchObject({
      status: 404,
      json: { error: 'Project not found' },
    });
    const copy = { source: { type: 'image', mode: 'pull', fingerprint: 'ffff' } };
    expect((await slice.send('POST', '/1.0/images?project=nope', copy)).status).toBe(404);
  });

  test('an image that begins like JSON is still an image', async () => {
    const body = Buffer.concat([Buffer.from('{ not json'), Buffer.alloc(2 * 1024 * 1024, 'x')]);
    expect((await slice.outcome(await slice.upload(body))).err).toBe('Unsupported compression');
  });

  test.each([
    ['{"source":{}}', 'Invalid images JSON'],
    ['{}', 'Invalid images JSON'],
    ['{"source":', /JSON/],
  ])('the request %s is refused', async (body, text) => {
    const answer = await slice.ask('POST', '/1.0/images', { body, headers: { 'content-type': 'application/json' } });
    expect(answer.status).toBe(400);
    expect(answer.json.error).toMatch(text);
  });

  test.each([
    [{ type: 'image' }, 'must specify one of alias or fingerprint for init from image'],
    [{ type: 'image', fingerprint: 'ffff' }, 'Image not found'],
    [{ type: 'instance', name: 'a/b' }, 'This is a snapshot'],
    [{ type: 'snapshot', name: 'a' }, 'Not a snapshot'],
    [{ type: 'instance' }, 'No source provided'],
    [{ type: 'url' }, 'Missing URL'],
  ])('the source %j fails', async (source, text) => {
    expect((await slice.outcome(await slice.send('POST', '/1.0/images', { source }))).err).toBe(text);
  });

  test('a compression that is a command of its own fails', async () => {
    const post = { source: { type: 'instance', name: 'c' }, compression_algorithm: 'sh -c true' };
    expect((await slice.outcome(await slice.send('POST', '/1.0/images', post))).err).toBe(
      `Compression algorithm "sh" isn't currently supported`,
    );
  });
});

describe('an image', () => {
  let fingerprint: string;
  beforeEach(async () => {
    const body = unified();
    fingerprint = sha256(body);
    await slice.outcome(await slice.upload(body));
    await slice.outcome(await slice.upload(unified('two'), { 'x-incus-public': 'true' }));
  });

  test('is found by the beginning of its fingerprint, whatever the case', async () => {
    for (const prefix of [fingerprint.slice(0, 12), fingerprint.toUpperCase()])
      expect(await slice.image(prefix)).toMatchObject({ fingerprint });
    for (const prefix of ['%25', '_', 'f'.repeat(64), `${fingerprint}0`]) {
      expect(await slice.ask('GET', `/1.0/images/${prefix}`)).toMatchObject({
        status: 404,
        json: { error: `Image "${decodeURIComponent(prefix)}" not found` },
      });
    }
    expect(await slice.send('PUT', `/1.0/images/${'f'.repeat(64)}`, {})).toMatchObject({ status: 404, json: { error: 'Image not found' } });
  });

  test('is replaced by PUT: what is not said is emptied, except the expiry', async () => {
    const put = {
      properties: { a: 'b', empty: '' },
      public: true,
      auto_update: true,
      expires_at: '2030-01-02T03:04:05.678+02:00',
      profiles: [],
    };
    expect((await slice.send('PUT', `/1.0/images/${fingerprint.slice(0, 12)}`, put)).status).toBe(200);
    expect(await slice.image(fingerprint)).toMatchObject({
      properties: { a: 'b' },
      public: true,
      auto_update: true,
      expires_at: put.expires_at,
      profiles: [],
    });
    expect((await slice.send('PUT', `/1.0/images/${fingerprint}`, {})).status).toBe(200);
    expect(await slice.image(fingerprint)).toMatchObject({
      properties: {},
      public: false,
      auto_update: false,
      expires_at: put.expires_at,
      profiles: ['default'],
    });
    expect(await slice.send('PUT', `/1.0/images/${fingerprint}`, { profiles: ['nope'] })).toMatchObject({
      json: { error: "Profile 'nope' doesn't exist" },
    });
    expect(slice.actions().filter((action) => action === 'image-updated')).toHaveLength(2);
  });

  test('is patched property by property, and in each other field that the patch has', async () => {
    const patch = { properties: { x: 'y', os: '' }, public: true, expires_at: '2031-01-01T00:00:00Z', profiles: [] };
    expect((await slice.send('PATCH', `/1.0/images/${fingerprint}`, patch)).status).toBe(200);
    expect(await slice.image(fingerprint)).toMatchObject({
      properties: { release: '1.0', x: 'y' },
      public: true,
      expires_at: '2031-01-01T00:00:00Z',
      profiles: [],
    });
  });

  test('has an ETag that protects it against lost updates', async () => {
    const { headers } = await slice.ask('GET', `/1.0/images/${fingerprint}`);
    expect((await slice.send('PUT', `/1.0/images/${fingerprint}`, { public: true }, { 'if-match': headers.etag ?? '' })).status).toBe(200);
    expect((await slice.send('PUT', `/1.0/images/${fingerprint}`, {}, { 'if-match': headers.etag ?? '' })).status).toBe(412);
    expect((await slice.send('PATCH', `/1.0/images/${fingerprint}`, {}, { 'if-match': headers.etag ?? '' })).status).toBe(412);
    expect(await slice.image(fingerprint)).toMatchObject({ public: true });
  });

  test('is listed, filtered and hidden from strangers when private', async () => {
    const list = async (query: string, asStranger = false): Promise<unknown> =>
      (await slice.ask('GET', `/1.0/images${query}`, { asStranger })).json.metadata;
    const other = sha256(unified('two'));
    const both = [`/1.0/images/${fingerprint}`, `/1.0/images/${other}`].sort();
    expect(await list('')).toEqual(both);
    expect(await list('?all-projects=true')).toEqual(both);
    expect(await list('?filter=public%20eq%20true')).toEqual([`/1.0/images/${other}`]);
    expect(await list('?recursion=1&filter=properties.os%20eq%20busybox')).toHaveLength(2);
    expect(await list('', true)).toEqual([`/1.0/images/${other}`]);
    expect((await slice.ask('GET', `/1.0/images/${fingerprint}`, { asStranger: true })).status).toBe(404);
    expect((await slice.ask('GET', `/1.0/images/${other}`, { asStranger: true })).status).toBe(200);
    expect((await slice.ask('GET', `/1.0/images/${fingerprint}/export`, { asStranger: true })).status).toBe(404);
    expect((await slice.ask('PUT', `/1.0/images/${other}`, { asStranger: true, body: '{}' })).status).toBe(403);
    expect((await slice.ask('POST', '/1.0/images', { asStranger: true, body: unified('three') })).status).toBe(403);
  });

  test('is deleted with its aliases, its files and its unpacked copies', async () => {
    await slice.send('POST', '/1.0/images/aliases', { name: 'a/b', target: fingerprint });
    const answer = await slice.ask('DELETE', `/1.0/images/${fingerprint.slice(0, 20)}`);
    expect((answer.json.metadata as { resources: unknown }).resources).toEqual({ images: [`/1.0/images/${fingerprint}`] });
    expect(await slice.outcome(answer)).toMatchObject({ status: 'Success', metadata: {} });
    expect(slice.files()).toEqual([sha256(unified('two'))]);
    expect(slice.around.dropped).toEqual([fingerprint]);
    expect((await slice.ask('GET', '/1.0/images/aliases')).json.metadata).toEqual([]);
    expect(slice.actions().slice(-2)).toEqual(['image-alias-deleted', 'image-deleted']);
    expect((await slice.ask('DELETE', `/1.0/images/${fingerprint}`)).status).toBe(404);
  });

  test('that another project has keeps its files until the last one goes', async () => {
    await slice.store.transaction(async (tx) => {
      tx.run("INSERT INTO projects (id, name, description) VALUES (100, 'p', '')");
      tx.run(
        "INSERT INTO projects_config (id, project_id, key, value) VALUES (100, 100, 'features.images', 'true'), (101, 100, 'features.profiles', 'false')",
      );
    });
    const copied = await slice.outcome(
      await slice.send('POST', '/1.0/images?project=p', {
        source: { type: 'image', fingerprint },
        aliases: [{ name: 'copy' }],
        properties: { k: 'v' },
      }),
    );
    expect(copied.metadata).toMatchObject({ fingerprint });
    const copy = (await slice.ask('GET', `/1.0/images/${fingerprint}?project=p`)).json.metadata as Record<string, unknown>;
    expect(copy).toMatchObject({ project: 'p', properties: { os: 'Busybox', k: 'v' }, aliases: [{ name: 'copy' }], profiles: ['default'] });
    await slice.outcome(await slice.ask('DELETE', `/1.0/images/${fingerprint}`));
    expect(slice.files()).toContain(fingerprint);
    expect(slice.around.dropped).toEqual([]);
    await slice.outcome(await slice.ask('DELETE', `/1.0/images/${fingerprint}?project=p`));
    expect(slice.files()).not.toContain(fingerprint);
    expect(slice.around.dropped).toEqual([fingerprint]);
  });

  test('of the default project serves projects without images of their own', async () => {
    await slice.store.transaction(async (tx) => {
      tx.run("INSERT INTO projects (id, name, description) VALUES (100, 'p', '')");
      tx.run("INSERT INTO projects_config (id, project_id, key, value) VALUES (100, 100, 'features.images', 'false')");
    });
    expect((await slice.ask('GET', '/1.0/images?project=p')).json.metadata).toHaveLength(2);
    expect((await slice.ask('GET', `/1.0/images/${fingerprint}?project=p`)).json.metadata).toMatchObject({ project: 'default' });
    expect((await slice.outcome(await slice.upload(unified(), {}, { query: '?project=p' }))).err).toBe(
      'Image with same fingerprint already exists',
    );
  });

  test('without a source cannot be refreshed, and is pushed nowhere without an address', async () => {
    const text = `Failed to update image "${fingerprint}" in project "default": Image source not found`;
    expect((await slice.outcome(await slice.ask('POST', `/1.0/images/${fingerprint}/refresh`))).err).toBe(text);
    expect(await slice.send('POST', `/1.0/images/${fingerprint}/export`, {})).toMatchObject({ status: 400 });
    expect(await slice.send('POST', `/1.0/images/${'f'.repeat(64)}/export`, {})).toMatchObject({ status: 404 });
  });
});

describe('export', () => {
  testUnless(lacks('xz', 'bzip2')).each([
    ['.tar', []],
    ['.tar.gz', ['-z']],
    ['.tar.xz', ['-J']],
    ['.tar.bz2', ['-j']],
  ])('of a unified %s gives the bytes that came in', async (extension, options) => {
    const body = unified('one', ...options);
    await slice.outcome(await slice.upload(body));
    const answer = await slice.ask('GET', `/1.0/images/${sha256(body).slice(0, 12)}/export`);
    expect(answer.status).toBe(200);
    expect(answer.headers).toMatchObject({
      'content-disposition': `inline;filename=${sha256(body)}${extension}`,
      'content-length': String(body.length),
      'content-type': 'application/octet-stream',
      'x-incus-type': 'incus',
    });
    expect(answer.body.equals(body)).toBe(true);
    expect(slice.actions().at(-1)).toBe('image-retrieved');
  });

  testUnless(lacks('xz'))('of a split image is a form that can be uploaded again as it is', async () => {
    const metadata = archive({ 'metadata.yaml': METADATA }, '-J');
    const rootfs = Buffer.concat([archive({ 'etc/motd': 'x' }, '-z'), Buffer.alloc(700_000, '\r\n--')]);
    await slice.outcome(
      await slice.uploadForm([
        ['metadata', 'm', metadata],
        ['rootfs', 'r', rootfs],
      ]),
    );
    const fingerprint = sha256(metadata, rootfs);
    const { body, headers } = await slice.ask('GET', `/1.0/images/${fingerprint}/export`);
    expect(body.toString('latin1')).toContain(`name="metadata"; filename="meta-${fingerprint}.tar.xz"`);
    expect(body.toString('latin1')).toContain(`name="rootfs"; filename="${fingerprint}.tar.gz"`);
    await slice.outcome(await slice.ask('DELETE', `/1.0/images/${fingerprint}`));
    const again = await slice.outcome(
      await slice.ask('POST', '/1.0/images', { body, headers: { 'content-type': headers['content-type'] ?? '' } }),
    );
    expect(again.metadata).toMatchObject({ fingerprint });
  });

  test('of more than fits into a buffer is complete, whole or in part', async () => {
    const body = unified(randomBytes(1_500_000).toString('hex'));
    await slice.outcome(await slice.upload(body));
    const path = `/1.0/images/${sha256(body)}/export`;
    expect((await slice.ask('GET', path)).body.equals(body)).toBe(true);
    const part = await slice.ask('GET', path, { headers: { range: 'bytes=1000-2000000' } });
    expect(part.body.equals(body.subarray(1000, 2_000_001))).toBe(true);
  });

  test('goes on where a download broke off', async () => {
    const body = unified();
    await slice.outcome(await slice.upload(body));
    const path = `/1.0/images/${sha256(body)}/export`;
    const part = await slice.ask('GET', path, { headers: { range: 'bytes=10-19' } });
    expect(part).toMatchObject({ status: 206, body: body.subarray(10, 20), headers: { 'content-range': `bytes 10-19/${body.length}` } });
    expect((await slice.ask('GET', path, { headers: { range: 'bytes=-5' } })).body).toEqual(body.subarray(-5));
    expect((await slice.ask('GET', path, { headers: { range: `bytes=${body.length}-` } })).status).toBe(416);
    expect((await slice.ask('GET', path, { headers: { 'if-modified-since': 'Sun, 22 Nov 2099 02:20:49 GMT' } })).status).toBe(304);
  });

  test('with a secret works for strangers, who may look first and fetch then', async () => {
    const body = unified();
    await slice.outcome(await slice.upload(body));
    const token = await slice.send('POST', `/1.0/images/${sha256(body).slice(0, 12)}/secret`, {});
    const { secret } = (token.json.metadata as { metadata: { secret: string } }).metadata;
    expect((await slice.ask('GET', `/1.0/images/${sha256(body)}?secret=wrong`, { asStranger: true })).status).toBe(404);
    expect((await slice.ask('GET', `/1.0/images/${sha256(body)}?secret=${secret}`, { asStranger: true })).status).toBe(200);
    expect((await slice.ask('GET', `/1.0/images/${sha256(body)}/export?secret=${secret}`, { asStranger: true })).body.equals(body)).toBe(
      true,
    );
    expect((await slice.ask('GET', token.json.operation)).json.metadata).toMatchObject({ class: 'token', status: 'Cancelled' });
  });
});

test('a secret given out in a project without images of its own lets see the image it shares', async () => {
  const body = unified();
  await slice.outcome(await slice.upload(body));
  await slice.store.transaction(async (tx) => void tx.run("INSERT INTO projects (id, name, description) VALUES (100, 'sharing', '')"));
  const token = await slice.send('POST', `/1.0/images/${sha256(body)}/secret?project=sharing`, {});
  const { secret } = (token.json.metadata as { metadata: { secret: string } }).metadata;
  expect((await slice.ask('GET', `/1.0/images/${sha256(body)}?secret=${secret}`, { asStranger: true })).status).toBe(200);
});

test('a stranger may upload the one image it was given a secret for', async () => {
  const body = unified();
  const post = {
    source: { mode: 'push', type: 'image', fingerprint: sha256(body) },
    properties: { q: 'r' },
    aliases: [{ name: 'pushed', description: 'd' }],
    public: true,
  };
  const token = await slice.send('POST', '/1.0/images', post);
  const { secret } = (token.json.metadata as { metadata: { secret: string } }).metadata;
  const headers = { 'x-incus-secret': secret, 'x-incus-fingerprint': sha256(body) };
  expect((await slice.upload(body, { ...headers, 'x-incus-secret': 'wrong' }, { asStranger: true })).status).toBe(403);
  const outcome = await slice.outcome(await slice.upload(body, headers, { asStranger: true }));
  expect(outcome).toMatchObject({ status: 'Success', metadata: { fingerprint: sha256(body) } });
  expect(await slice.image(sha256(body))).toMatchObject({
    public: true,
    properties: { q: 'r' },
    aliases: [{ name: 'pushed', description: 'd' }],
  });
});
