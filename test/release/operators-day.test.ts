import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { type Client, stockClient, stockClient70, TestDaemon } from '../fixtures/daemon.js';
import { freeClusterPort } from '../fixtures/free-port.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { testIf } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(300_000);

/**
 * One day of somebody who ran LXD or Incus until yesterday, along the changes that the first release of Incus announced: tokens
 * instead of passwords, snapshots as a command of their own, rebuilds, recovery, metrics, what is gone. One server runs real
 * containers, and so do three members, which are asked in turn.
 */
const clients: readonly Client[] = [
  ...(stockClient() === undefined ? [] : (['stock'] as const)),
  ...(stockClient70() === undefined ? [] : (['7.0'] as const)),
  'ours',
];
const DAYS = clients.flatMap((client) => [1, 3].map((members) => ({ client, members })));

describe.each(DAYS)('a day with the $client client, members: $members', ({ client, members }) => {
  const daemons: TestDaemon[] = [];
  let work: string;
  let address: string;

  /** Steps go to one member after the other: any will do. */
  let turn = 0;
  const next = (): TestDaemon => daemons[turn++ % daemons.length]!;
  const ok = (...args: readonly string[]): string => next().ok(args, { client });
  const refused = (...args: readonly string[]): string => {
    const { status, stderr } = next().incus(args, { client });
    expect({ args, failed: status !== 0 }).toEqual({ args, failed: true });
    return stderr;
  };
  const lines = (...args: readonly string[]): string[] =>
    ok(...args)
      .split('\n')
      .filter((line) => line !== '');
  const note = (instance: string): string => ok('file', 'pull', `${instance}/root/note`, '-');
  const write = (instance: string, text: string): string => next().ok(['file', 'edit', `${instance}/root/note`], { client, input: text });

  beforeAll(async () => {
    work = mkdtempSync(join(tmpdir(), 'incus-ts-day-'));
    for (let at = 0; at < members; at++) daemons.push(await TestDaemon.start({ name: `day-${client}-${members}${at}` }));
  });
  afterAll(async () => {
    const [first, ...others] = daemons;
    if (others.length === 0) await first?.dispose();
    else for (const name of lines('list', '--format', 'csv', '--columns', 'n')) ok('delete', '--force', name);
    for (const daemon of daemons) await daemon.discard();
    rmSync(work, { recursive: true, force: true });
  });

  test('the first hour: a server, or a cluster made by tokens', async () => {
    const [first, ...others] = daemons;
    address = `127.0.0.1:${await freeClusterPort()}`;
    first!.ok(['config', 'set', `core.https_address=${address}`], { client });
    if (others.length > 0) first!.ok(['cluster', 'enable', 'm0'], { client });
    for (const [at, other] of others.entries()) {
      const token = first!
        .ok(['cluster', 'add', `m${at + 1}`, '--quiet'], { client })
        .trim()
        .split('\n')
        .at(-1);
      const own = `127.0.0.1:${await freeClusterPort()}`;
      const input = `cluster:\n  enabled: true\n  server_address: ${own}\n  cluster_token: ${token}\n`;
      other.ok(['admin', 'init', '--preseed'], { client, input });
    }
    ok('storage', 'create', 'pool', 'dir');
    ok('profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=pool');
    const image = await busyboxImage(join(work, 'image'));
    ok('image', 'import', image.metadataPath, '--alias', 'bb');
    ok('launch', 'bb', 'web');
    write('web', 'as delivered');
    expect(lines('list', '--format', 'csv', '--columns', 'ns')).toEqual(['web,RUNNING']);
    expect(ok('exec', 'web', '--', 'cat', '/root/note')).toBe('as delivered');
  });

  test('snapshots are a command of their own', () => {
    ok('snapshot', 'create', 'web', 'before');
    write('web', 'spoilt');
    ok('snapshot', 'rename', 'web', 'before', 'good');
    ok('snapshot', 'restore', 'web', 'good');
    expect(note('web')).toBe('as delivered');
    ok('config', 'set', 'web', 'snapshots.schedule=@daily', 'snapshots.expiry=2w', 'snapshots.pattern=auto-%d');
    ok('snapshot', 'create', 'web');
    expect(lines('snapshot', 'list', 'web', '--format', 'csv', '--columns', 'n')).toEqual(['good', 'auto-0']);
    ok('snapshot', 'delete', 'web', 'auto-0');
    expect(ok('snapshot', 'show', 'web', 'good')).toContain('volatile.base_image');
  });

  test('instances are copied, published, rebuilt, exported and imported', () => {
    ok('copy', 'web/good', 'copy');
    expect(note('copy')).toBe('as delivered');
    ok('rename', 'copy', 'twin');
    ok('publish', 'twin', '--alias', 'golden');
    ok('launch', 'golden', 'second');
    expect(note('second')).toBe('as delivered');
    ok('stop', 'second', '--force');
    ok('rebuild', 'bb', 'second');
    expect(refused('file', 'pull', 'second/root/note', '-')).not.toBe('');
    ok('delete', 'second');
    const backup = join(work, 'twin.tar.gz');
    ok('export', 'twin', backup);
    ok('delete', 'twin');
    ok('import', backup, 'again');
    expect(note('again')).toBe('as delivered');
    ok('delete', 'again');
  });

  test('data of its own: volumes with snapshots, and away with them', () => {
    const target = members === 1 ? [] : ['--target', lines('list', 'web', '--format', 'csv', '--columns', 'L')[0]!];
    ok('storage', 'volume', 'create', 'pool', 'data', ...target);
    ok('storage', 'volume', 'attach', 'pool', 'data', 'web', 'data', 'srv');
    next().ok(['file', 'edit', 'web/srv/rows'], { client, input: 'one' });
    ok('storage', 'volume', 'snapshot', 'create', 'pool', 'data', 'monday', ...target);
    ok('storage', 'volume', 'detach', 'pool', 'data', 'web');
    ok(
      'storage',
      'volume',
      'copy',
      'pool/data',
      'pool/spare',
      ...(members === 1 ? [] : ['--target', target[1]!, '--destination-target', target[1]!]),
    );
    expect(lines('storage', 'volume', 'list', 'pool', 'type=custom', '--format', 'csv', '--columns', 'n').sort()).toContain('spare');
    for (const name of ['data', 'spare']) ok('storage', 'volume', 'delete', 'pool', name, ...target);
  });

  test('a colleague comes in by a token, sees one project, and is out at once', () => {
    ok('project', 'create', 'team', '-c', 'features.images=false', '-c', 'features.profiles=false', '-c', 'limits.instances=1');
    const token = lines('config', 'trust', 'add', 'colleague', '--restricted', '--projects', 'team', '--quiet').at(-1)!;
    expect(lines('config', 'trust', 'list-tokens', '--format', 'csv')[0]).toContain('colleague');
    const env = { INCUS_CONF: join(work, 'colleague') };
    const colleague = (...args: readonly string[]): { status: number; stdout: string; stderr: string } =>
      next().incus(args, { client, env });
    expect(colleague('remote', 'add', 'office', token)).toMatchObject({ status: 0 });
    expect(colleague('remote', 'add', 'twice', token).status).not.toBe(0);
    expect(colleague('init', 'office:mine', '--empty', '--project', 'team')).toMatchObject({ status: 0 });
    expect(colleague('init', 'office:more', '--empty', '--project', 'team').stderr).toContain('instances');
    expect(colleague('list', 'office:', '--project', 'team', '--format', 'csv', '--columns', 'n')).toMatchObject({
      status: 0,
      stdout: 'mine\n',
    });
    expect(colleague('list', 'office:', '--project', 'default').status).not.toBe(0);
    const print = lines('config', 'trust', 'list', '--format', 'csv', '--columns', 'nf').find((line) => line.startsWith('colleague,'));
    ok('config', 'trust', 'remove', print!.split(',')[1]!);
    expect(colleague('list', 'office:', '--project', 'team').status).not.toBe(0);
    ok('delete', 'mine', '--project', 'team');
    ok('project', 'delete', 'team');
  });

  test('what runs is watched: metrics, warnings, operations', () => {
    // Each member measures what runs on it.
    const where = members === 1 ? '' : `?target=${lines('list', 'web', '--format', 'csv', '--columns', 'L')[0]}`;
    expect(ok('query', `/1.0/metrics${where}`)).toMatch(/^incus_memory_MemTotal_bytes\{.*name="web".*\} \S+$/m);
    ok('warning', 'list', '--format', 'csv');
    ok('operation', 'list', '--format', 'csv');
  });

  testIf(client === '7.0', 'runs with the 7.0 client only')('what the client of 7.0 does in its own way', () => {
    const target = members === 1 ? [] : ['--target', lines('list', 'web', '--format', 'csv', '--columns', 'L')[0]!];
    ok('storage', 'volume', 'create', 'pool', 'more', ...target);
    // The path becomes the device's name: the volume would cover the container's root.
    expect(refused('storage', 'volume', 'attach', 'pool', 'more', 'web', '/srv')).toContain('Name contains invalid character "/"');
    ok('storage', 'volume', 'attach', 'pool', 'more', 'web', 'more', '/srv');
    expect(ok('exec', 'web', '--', 'ls', '/')).toContain('root');
    ok('storage', 'volume', 'detach', 'pool', 'more', 'web');
    ok('storage', 'volume', 'delete', 'pool', 'more', ...target);
    ok('config', 'set', 'web', 'user.note=new');
    write('web', 'spoilt');
    ok('snapshot', 'restore', 'web', 'good', '--diskonly');
    expect([note('web'), ok('config', 'get', 'web', 'user.note').trim()]).toEqual(['as delivered', 'new']);
    if (members === 1) return;
    ok('cluster', 'group', 'create', 'fast');
    ok('cluster', 'group', 'set', 'fast', 'user.rack=1');
    expect(ok('cluster', 'group', 'get', 'fast', 'user.rack').trim()).toBe('1');
    ok('cluster', 'group', 'delete', 'fast');
  });

  test('what the announcement removed is refused, and says so', () => {
    expect(refused('config', 'set', 'core.trust_password=secret')).not.toBe('');
    expect(refused('config', 'set', 'candid.api.url=https://candid.example')).not.toBe('');
    expect(refused('network', 'create', 'fanbr0', 'bridge.mode=fan')).toMatch(/bridge\.mode/);
    expect(refused('query', '/1.0/containers')).toMatch(/not found/i);
  });

  test('the evening: a server that dies comes back with everything', async () => {
    const [first] = daemons;
    await first!.crash();
    await first!.launch();
    await until(() => first!.incus(['list'], { client }).status === 0, 30_000, 'answers');
    expect(lines('list', '--format', 'csv', '--columns', 'n')).toEqual(['web']);
    expect(note('web')).toBe('as delivered');
  });

  testIf(members === 1, 'runs on a single server only')('the night: rows that are lost are made anew from the pool', () => {
    ok('stop', 'web', '--force');
    ok('admin', 'sql', 'global', "PRAGMA foreign_keys=ON; DELETE FROM instances WHERE name='web'");
    ok('admin', 'sql', 'global', "PRAGMA foreign_keys=ON; DELETE FROM storage_volumes WHERE name='web'");
    expect(lines('list', '--format', 'csv')).toEqual([]);
    next().ok(['admin', 'recover'], { client, input: 'no\nyes\nyes\n' });
    expect(note('web')).toBe('as delivered');
    expect(lines('snapshot', 'list', 'web', '--format', 'csv', '--columns', 'n')).toEqual(['good']);
  });
});
