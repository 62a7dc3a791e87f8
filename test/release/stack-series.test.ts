/** The backups of a stack whose services come and go, in real containers. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { Stack } from '@incus/api/server/stack.js';
import { BackupCommands, PASSWORD } from '../fixtures/backup-commands.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { quickRepository } from '../fixtures/restic-repository.js';

jest.setTimeout(300_000);

const directory = mkdtempSync(join(tmpdir(), 'incus-ts-stack-series-'));
let incus: BackupCommands;

/** Leaves the stack with exactly these services. */
function deploy(...services: string[]): void {
  if (incus.ok('list -f csv -c n') !== '') incus.ok('stack down shop');
  const instances = services.map((name) => ({
    kind: 'instance',
    name,
    image: 'bb',
    config: { 'backups.volumes': 'stack', 'boot.host_shutdown_timeout': '1' },
    devices: { data: { type: 'disk', pool: 'default', source: 'data', path: '/data' } },
  }));
  const documents = [{ kind: 'volume', name: 'data', pool: 'default' }, ...instances];
  writeFileSync(join(directory, 'shop.yaml'), documents.map((one) => `--- ${JSON.stringify(one)}\n`).join(''));
  incus.ok(`apply -f ${directory}/shop.yaml --stack compose.shop`);
}

function said(line: string): string {
  const { status, stdout, stderr } = incus.daemon.incus(line.split(' '), { client: 'ours', timeoutMs: 200_000 });
  expect({ status, stderr }).toMatchObject({ status: 0 });
  return stdout + stderr;
}

const write = (service: string, day: string): string => incus.ok(`exec ${service} -- sh -c`, `echo ${day} >/data/day`);
const dayIn = (service: string): string => incus.ok(`exec ${service} -- cat /data/day`).trim();
const keys = (): Stack['config'] => (JSON.parse(incus.ok('query /1.0/x-stacks/shop')) as Stack).config;
/** The service that each set was made for, oldest first. */
const leaders = (): string[] => incus.backups('r').flatMap(({ name, series, stack }) => (stack?.series === series ? name : []));

beforeAll(async () => {
  await quickRepository(join(directory, 'r'), PASSWORD);
  incus = new BackupCommands(await TestDaemon.start({ name: 'stack-series' }));
  incus.ok('storage create default dir');
  incus.ok('profile device add default root disk path=/ pool=default');
  incus.ok(`backup repository create r ${directory}/r prune.schedule=@never --password-file -`);
  incus.ok('image import --alias bb', (await busyboxImage(join(incus.daemon.dir, 'fixture'))).metadataPath);
  deploy('db', 'web');
});

afterAll(async () => {
  await incus.daemon.dispose();
  rmSync(directory, { recursive: true });
});

test('the retention of one service prunes its backups from before "down", and no manual backup of its neighbour', () => {
  incus.ok('config set db backups.repository=r backups.schedule=@yearly backups.keep=1');
  write('db', 'monday');
  incus.ok('backup create r web');
  incus.ok('backup create r db');
  deploy('web', 'db');
  incus.ok('backup create r --stack shop');
  incus.ok('backup prune r');
  expect(leaders()).toEqual(['web', 'db']);
  expect(incus.backups('r', 'db').map(({ owner }) => owner?.name)).toEqual(['db', 'db']);
});

test('a restore in place takes a backup whose leading service has left the file', () => {
  deploy('web');
  write('web', 'tuesday');
  expect(said('backup restore r --stack shop --in-place --restart')).toContain('The stack no longer has "db"');
  expect(dayIn('web')).toBe('monday');
});

test('a drill and a restore in place take a backup none of whose services is left', () => {
  deploy('site');
  write('site', 'wednesday');
  incus.ok('backup drill r site');
  incus.ok('backup restore r --stack shop --in-place --restart --discard');
  expect(dayIn('site')).toBe('monday');
});

test('a restored stack has its keys, with the later retention and without those that the server lacks', () => {
  incus.ok('stack set shop backups.keep=2');
  incus.ok('backup create r --stack shop');
  const earlier = incus.backups('r', 'site')[0]?.id;
  incus.ok('stack set shop backups.keep=5');
  incus.ok('stack down shop --volumes --yes');
  expect(said(`backup restore r --stack shop --id ${earlier}`)).toContain('backups.keep is 5 instead of 2');
  expect(keys()).toEqual({ 'backups.repository': 'r', 'backups.schedule': '@yearly', 'backups.keep': '5' });

  incus.ok('stack down shop --volumes --yes');
  incus.ok('backup repository delete r');
  incus.ok(`backup repository create other ${directory}/r prune.schedule=@never --password-file -`);
  expect(said('backup restore other --stack shop')).toContain('Stack "shop" is restored without backups.keep=');
  expect(keys()).toEqual({});
});

test('after all servers are lost, a stack has the retention that it got after the backup of the server', async () => {
  incus.ok('stack set shop backups.repository=other backups.schedule=@yearly backups.keep=2');
  incus.ok('backup create other --server');
  incus.ok('stack set shop backups.keep=7');
  incus.ok('backup create other --stack shop');
  await incus.daemon.discard();
  incus = new BackupCommands(await TestDaemon.start({ name: 'stack-series-new' }));
  incus.ok(`backup repository create other ${directory}/r prune.schedule=@never --password-file -`);
  incus.ok('backup recover server other');
  await incus.daemon.stop();
  await incus.daemon.launch();
  incus.ok('backup recover data');
  expect(keys()).toEqual({ 'backups.repository': 'other', 'backups.schedule': '@yearly', 'backups.keep': '7' });
});
