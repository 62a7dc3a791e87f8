import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { SERVICE_KEY } from '@incus/api/server/stack.js';
import { ImagesSlice, METADATA, sha256, unified } from '../../../../../test/fixtures/images-slice.js';
import { ImageSource } from './image-source.port.js';
import { ImageSweeper } from './image-sweeper.js';
import { confirmed } from '../../../../../test/fixtures/confirmed-time.js';

let slice: ImagesSlice;
let scratch: string;
beforeEach(async () => {
  scratch = mkdtempSync(join(tmpdir(), 'images-scratch-'));
  slice = await ImagesSlice.start();
});
afterEach(async () => {
  await slice.stop();
  rmSync(scratch, { recursive: true, force: true });
});

describe('publishing an instance', () => {
  beforeEach(async () => {
    slice.around.volumePath = join(scratch, 'volume');
    mkdirSync(join(scratch, 'volume/rootfs/etc'), { recursive: true });
    writeFileSync(join(scratch, 'volume/rootfs/etc/motd'), 'x');
    writeFileSync(join(scratch, 'volume/metadata.yaml'), METADATA);
    await slice.store.transaction(async (tx) => {
      tx.run(
        "INSERT INTO instances (id, node_id, name, architecture, type, creation_date, description, project_id) VALUES (1, 1, 'c', 2, 0, '2026-01-01T00:00:00Z', '', 1)",
      );
      tx.run("INSERT INTO instances_devices (id, instance_id, name, type) VALUES (1, 1, 'root', 2)");
      tx.run("INSERT INTO instances_devices_config (id, instance_device_id, key, value) VALUES (1, 1, 'path', '/'), (2, 1, 'pool', 'p')");
    });
  });

  test('gives an image with the properties of both', async () => {
    const post = {
      source: { type: 'instance', name: 'c' },
      properties: { os: 'Mine' },
      public: true,
      aliases: [{ name: 'image1' }],
      expires_at: '2030-01-01T00:00:00Z',
    };
    const { metadata } = await slice.outcome(await slice.send('POST', '/1.0/images', post));
    const fingerprint = metadata?.['fingerprint'] ?? '';
    expect(await slice.image(fingerprint)).toMatchObject({
      public: true,
      properties: { os: 'Mine', release: '1.0' },
      aliases: [{ name: 'image1' }],
      expires_at: '2030-01-01T00:00:00Z',
      architecture: 'x86_64',
      type: 'container',
    });
    const exported = await slice.ask('GET', `/1.0/images/${fingerprint}/export`);
    expect(exported.headers['content-disposition']).toBe(`inline;filename=${fingerprint}.tar.gz`);
    expect(sha256(exported.body)).toBe(fingerprint);
    expect(slice.files()).toEqual([fingerprint]);
  });

  test('is refused while it runs, and for one that does not exist', async () => {
    slice.around.isRunningNow = true;
    const publish = async (name: string): Promise<string> =>
      (await slice.outcome(await slice.send('POST', '/1.0/images', { source: { type: 'instance', name } }))).err;
    expect(await publish('c')).toBe('Cannot export a running instance as an image');
    expect(await publish('nope')).toBe('Failed to fetch instance "nope" in project "default": Instance not found');
    expect(slice.files()).toEqual([]);
  });
});

describe('the source of instances', () => {
  const caller = { project: 'default', identity: { kind: 'unix' } } as never;
  let source: ImageSource;
  beforeEach(() => {
    source = slice.app.nest.get<ImageSource>(ImageSource.token);
  });

  test('finds by alias, fingerprint and properties, and notes the use', async () => {
    const body = unified();
    await slice.outcome(await slice.upload(body, { 'x-incus-aliases': 'alias=a' }));
    const path = join(slice.dir, 'images', sha256(body));
    for (const by of [{ alias: 'a' }, { fingerprint: sha256(body).slice(0, 12) }, { properties: { os: 'Busybox' } }]) {
      expect(await source.find(caller, { type: 'image', certificate: '', allow_inconsistent: false, ...by })).toMatchObject({
        fingerprint: sha256(body),
        type: 'container',
        architecture: 'x86_64',
        profiles: ['default'],
        files: { metadataPath: path, rootfsPath: undefined },
      });
    }
    await source.used('default', sha256(body));
    expect((await slice.image(sha256(body)))['last_used_at']).not.toBe('0001-01-01T00:00:00Z');
  });

  test.each([
    [{ alias: 'nope' }, 'Image alias not found'],
    [{ fingerprint: 'ffff' }, 'Image not found'],
    [{ properties: { os: 'nope' } }, 'No matching image could be found'],
    [{}, 'Must specify one of alias, fingerprint or properties for init from image'],
  ])('%j: %s', async (by, text) => {
    await expect(source.find(caller, { type: 'image', certificate: '', allow_inconsistent: false, ...by })).rejects.toThrow(text);
  });
});

describe('sweeper', () => {
  test('removes leftovers at the start and nothing else', async () => {
    const body = unified();
    await slice.outcome(await slice.upload(body));
    mkdirSync(join(slice.dir, 'images/incus_build_x'));
    for (const name of ['f'.repeat(64), `${'f'.repeat(64)}.rootfs`]) writeFileSync(join(slice.dir, 'images', name), '');
    const sweeper = slice.app.nest.get(ImageSweeper);
    await sweeper.start();
    await sweeper.stop();
    expect(slice.files()).toEqual([sha256(body)]);
  });

  test('expires cached images that nobody used for long', async () => {
    const [kept, old] = [unified('kept'), unified('old')];
    for (const body of [kept, old]) await slice.outcome(await slice.upload(body));
    await slice.store.transaction(async (tx) => {
      tx.run("UPDATE images SET cached = 1, last_use_date = '2026-01-01 00:00:00+00:00' WHERE fingerprint = ?", sha256(old));
      tx.run("UPDATE images SET last_use_date = '2026-01-01 00:00:00+00:00' WHERE fingerprint = ?", sha256(kept));
    });
    expect(await slice.image(sha256(old))).toMatchObject({ cached: true, last_used_at: '2026-01-01T00:00:00Z' });
    const sweeper = slice.app.nest.get(ImageSweeper);
    await sweeper.expire(confirmed(Date.parse('2026-01-10T23:59:59Z')));
    expect(slice.files()).toHaveLength(2);
    await sweeper.expire(confirmed(Date.parse('2026-01-11T00:00:00Z')));
    expect(slice.files()).toEqual([sha256(kept)]);
    expect(existsSync(join(slice.dir, 'images', sha256(kept)))).toBe(true);
  });

  test('keeps the cached image of a service', async () => {
    const body = unified('service');
    await slice.outcome(await slice.upload(body));
    await slice.store.transaction(async (tx) => {
      tx.run("UPDATE images SET cached = 1, last_use_date = '2026-01-01 00:00:00+00:00'");
      tx.run(
        "INSERT INTO instances (id, node_id, name, architecture, type, creation_date, description, project_id) VALUES (1, 1, 'c', 2, 0, '2026-01-01T00:00:00Z', '', 1)",
      );
      tx.run(
        "INSERT INTO instances_config (id, instance_id, key, value) VALUES (1, 1, ?, 'web'), (2, 1, 'volatile.base_image', ?)",
        SERVICE_KEY,
        sha256(body),
      );
    });
    await slice.app.nest.get(ImageSweeper).expire(confirmed(Date.parse('2026-02-01T00:00:00Z')));
    expect(slice.files()).toEqual([sha256(body)]);
  });
});
