import { closeSync, lstatSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, statSync, writeFileSync, writeSync } from 'node:fs';
import { execFileSync } from 'node:child_process';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { stockClient, stockDaemon, TestDaemon } from '../fixtures/daemon.js';
import { describeIf } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';

/** A stock daemon and ours, and the stock client between them: instances go both ways, however the client wants it. */

const withStock = describeIf(stockDaemon() !== undefined && stockClient() !== undefined, 'needs stock Incus 6.0');
const RSYNC_POOL = 'files';

let ours: TestDaemon;
let stock: TestDaemon;
let folder = '';

/** The stock client, knowing both daemons by name. */
const client = (...args: readonly string[]): string => ours.ok(args, { client: 'stock' });

function freePort(): Promise<number> {
  return new Promise((resolve) => {
    const probe = createServer();
    probe.listen(0, '127.0.0.1', () => {
      const { port } = probe.address() as AddressInfo;
      probe.close(() => resolve(port));
    });
  });
}

beforeAll(async () => {
  if (stockDaemon() === undefined) return;
  folder = mkdtempSync(join(tmpdir(), 'incus-ts-migration-'));
  const content = join(folder, 'content');
  mkdirSync(join(content, 'rootfs/dir'), { recursive: true });
  writeFileSync(join(content, 'rootfs/dir/file'), 'from the image');
  writeFileSync(join(content, 'metadata.yaml'), 'architecture: x86_64\ncreation_date: 1424284563\nproperties: {}\ntemplates: {}\n');
  execFileSync('tar', ['czf', join(folder, 'image.tar.gz'), '-C', content, 'metadata.yaml', 'rootfs']);
  ours = await TestDaemon.start({ name: 'ours' });
  stock = await TestDaemon.start({ name: 'stock', flavour: 'stock' });
  for (const [name, daemon] of [
    ['ours', ours],
    ['stock', stock],
  ] as const) {
    const address = `127.0.0.1:${await freePort()}`;
    daemon.ok(['config', 'set', 'core.https_address', address]);
    daemon.ok(['storage', 'create', RSYNC_POOL, 'dir']);
    daemon.ok(['storage', 'create', 'streams', 'btrfs', 'size=512MiB']);
    daemon.ok(['image', 'import', join(folder, 'image.tar.gz'), '--alias', 'tiny']);
    const token = daemon.ok(['config', 'trust', 'add', 'test', '--quiet']).trim();
    client('remote', 'add', name, `https://${address}`, '--accept-certificate', '--token', token);
  }
}, 600_000);

afterAll(async () => {
  await ours?.dispose();
  await stock?.dispose();
  rmSync(folder, { recursive: true, force: true });
});

const fileOf = (daemon: TestDaemon, pool: string, path: string): string =>
  readFileSync(join(daemon.dir, 'storage-pools', pool, path), 'utf8');

withStock('instances between a stock daemon and ours', () => {
  for (const pool of [RSYNC_POOL, 'streams']) {
    for (const [from, to] of [
      ['ours', 'stock'],
      ['stock', 'ours'],
    ] as const) {
      test(`from ${from} to ${to}, in a pool of ${pool}: pulled, pushed and relayed, with snapshots; then refreshed`, () => {
        const [source, target] = from === 'ours' ? [ours, stock] : [stock, ours];
        client('init', `${from}:tiny`, `${from}:c1`, '--storage', pool);
        const rootfs = join(source.dir, 'storage-pools', pool, 'containers/c1/rootfs');
        writeFileSync(join(rootfs, 'first'), '1');
        // File by file this would become a directory like others.
        if (pool === 'streams') execFileSync('btrfs', ['--quiet', 'subvolume', 'create', join(rootfs, 'nested')]);
        client('snapshot', 'create', `${from}:c1`, 's0');
        writeFileSync(join(rootfs, 'second'), '2');
        for (const mode of ['pull', 'push', 'relay']) {
          client('copy', `${from}:c1`, `${to}:${mode}`, '--mode', mode, '--storage', pool);
          expect(fileOf(target, pool, `containers/${mode}/rootfs/second`)).toBe('2');
          expect(fileOf(target, pool, `containers-snapshots/${mode}/s0/rootfs/first`)).toBe('1');
          expect(() => fileOf(target, pool, `containers-snapshots/${mode}/s0/rootfs/second`)).toThrow('ENOENT');
          expect(client('config', 'show', `${to}:${mode}/s0`)).toContain('architecture');
          if (pool === 'streams')
            expect(lstatSync(join(target.dir, 'storage-pools', pool, `containers/${mode}/rootfs/nested`)).ino).toBe(256);
        }
        rmSync(join(rootfs, 'first'));
        client('snapshot', 'create', `${from}:c1`, 's1');
        client('copy', `${from}:c1`, `${to}:pull`, '--refresh', '--storage', pool);
        expect(() => fileOf(target, pool, 'containers/pull/rootfs/first')).toThrow('ENOENT');
        expect(fileOf(target, pool, 'containers-snapshots/pull/s1/rootfs/second')).toBe('2');
        client('copy', `${from}:c1/s0`, `${to}:of-snapshot`, '--storage', pool);
        expect(fileOf(target, pool, 'containers/of-snapshot/rootfs/first')).toBe('1');
        client('move', `${from}:c1`, `${to}:moved`, '--storage', pool);
        expect(client('list', `${from}:`, '--format', 'csv', '--columns', 'n').trim()).toBe('');
        for (const name of ['pull', 'push', 'relay', 'of-snapshot', 'moved']) client('delete', `${to}:${name}`);
      }, 120_000);
    }
  }
});

withStock('routes and the stock client', () => {
  test('no copy takes them, and they follow each move', async () => {
    const routesOf = (name: string): string => client('config', 'get', name, 'ingress.routes').trim();
    client('init', '--empty', 'site', '--storage', RSYNC_POOL, '-c', 'ingress.routes=site.localhost:80');
    client('copy', 'site', 'near');
    client('copy', 'site', 'near', '--refresh');
    client('copy', 'site', 'ours:far');
    expect(['near', 'far'].map(routesOf)).toEqual(['', '']);
    client('move', 'site', 'pushed', '--mode', 'push', '--storage', RSYNC_POOL);
    await until(() => routesOf('pushed') === 'site.localhost:80', 2_000, 'the route after a push');
    client('move', 'pushed', 'ours:moved');
    await until(() => routesOf('moved') === 'site.localhost:80', 2_000, 'the route after a migration');
    client('delete', 'near', 'far', 'moved');
  }, 120_000);
});

withStock('disks and ISO images between a stock daemon and ours', () => {
  const volume = (...args: readonly string[]): string => client('storage', 'volume', ...args);
  const disk = (daemon: TestDaemon, pool: string, path: string): string => join(daemon.dir, 'storage-pools', pool, path, 'root.img');
  const startOf = (path: string): string => readFileSync(path).subarray(0, 6).toString();

  test.each([
    ['ours', 'stock'],
    ['stock', 'ours'],
  ] as const)(
    'from %s to %s: pulled, pushed and relayed, with snapshots; then refreshed',
    (from, to) => {
      const [source, target] = from === 'ours' ? [ours, stock] : [stock, ours];
      const write = (pool: string, text: string): void => {
        const handle = openSync(disk(source, pool, 'custom/default_disk'), 'r+');
        writeSync(handle, text, 0);
        closeSync(handle);
      };
      for (const [pool, other] of [
        [RSYNC_POOL, 'streams'],
        ['streams', 'streams'],
        ['streams', RSYNC_POOL],
      ] as const) {
        volume('create', `${from}:${pool}`, 'disk', '--type=block', 'size=1000000');
        write(pool, 'first ');
        volume('snapshot', 'create', `${from}:${pool}`, 'disk', 's0');
        write(pool, 'second');
        for (const mode of ['pull', 'push', 'relay']) {
          volume('copy', `${from}:${pool}/disk`, `${to}:${other}/${mode}`, '--mode', mode);
          const [now, before] = [`custom/default_${mode}`, `custom-snapshots/default_${mode}/s0`].map((path) => disk(target, other, path));
          expect([startOf(now!), startOf(before!), statSync(now!).size, statSync(before!).size]).toEqual([
            'second',
            'first ',
            1007616,
            1007616,
          ]);
        }
        write(pool, 'third ');
        volume('snapshot', 'create', `${from}:${pool}`, 'disk', 's1');
        volume('copy', `${from}:${pool}/disk`, `${to}:${other}/pull`, '--refresh');
        expect(startOf(disk(target, other, 'custom/default_pull'))).toBe('third ');
        expect(startOf(disk(target, other, 'custom-snapshots/default_pull/s1'))).toBe('third ');
        volume('import', `${from}:${pool}`, join(folder, 'image.tar.gz'), 'image', '--type=iso');
        volume('copy', `${from}:${pool}/image`, `${to}:${other}/image`);
        const image = disk(target, other, 'custom/default_image.iso');
        expect(readFileSync(image).equals(readFileSync(disk(source, pool, 'custom/default_image.iso')))).toBe(true);
        for (const name of ['pull', 'push', 'relay', 'image']) volume('delete', `${to}:${other}`, name);
        for (const name of ['disk', 'image']) volume('delete', `${from}:${pool}`, name);
      }
    },
    120_000,
  );
});
