/** The backup of a stack in real containers: two services, a shared volume, and a directory and a file of the host. */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { BackupCommands, PASSWORD, resticPath, stockRestic } from '../fixtures/backup-commands.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { quickRepository } from '../fixtures/restic-repository.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { savedImage } from '../fixtures/saved-images.js';

jest.setTimeout(300_000);

const directory = mkdtempSync(join(tmpdir(), 'incus-ts-stack-backups-'));
const shop = join(directory, 'shop');
const media = join(directory, 'media');
const FILES = [
  ['db', '/data/day'],
  ['db', '/day'],
  ['web', '/uploads/day'],
  ['web', '/root/day'],
] as const;
let incus: BackupCommands;
let registry: OciRegistry;

const bind = (source: string, path: string, more = {}) => ({ type: 'disk', source, path, shift: 'auto', ...more });

const service = (name: string, devices: object) => ({
  kind: 'instance',
  name,
  image: 'bb',
  config: { 'backups.volumes': 'stack', 'boot.host_shutdown_timeout': '1', 'ingress.routes': `the-${name}.localhost` },
  devices: {
    eth0: { type: 'nic', network: 'shop-backups', 'dns.aliases': `the-${name}` },
    uploads: { type: 'disk', pool: 'default', source: 'uploads', path: '/uploads' },
    ...devices,
  },
});

const DOCUMENTS = [
  { kind: 'network', name: 'shop-backups', type: 'mesh', config: { 'ipv6.address': 'none' } },
  { kind: 'volume', name: 'uploads', pool: 'default' },
  service('db', {
    data: bind(join(shop, 'data'), '/data', { 'source.backup': 'true' }),
    day: bind(join(shop, 'day'), '/day', { 'source.backup': 'true' }),
  }),
  { ...service('web', { media: bind(media, '/media') }), depends_on: ['db'] },
];

const days = (): string[] => [...new Set(FILES.map(([name, path]) => incus.ok(`exec ${name} -- cat ${path}`).trim()))];
const leases = (): string => incus.ok('network list-leases shop-backups -f csv');
const routeOfDb = (): string => incus.ok('config get db ingress.routes').trim();

function write(day: string): void {
  for (const [name, path] of FILES) incus.ok(`exec ${name} -- sh -c`, `echo ${day} >${path}`);
}

async function startServer(environment: Record<string, string> = {}): Promise<void> {
  incus = new BackupCommands(await TestDaemon.start({ name: 'stack-backups', environment }));
  incus.ok('storage create default dir');
  incus.ok('profile device add default root disk path=/ pool=default');
  incus.ok(`backup repository create offsite ${directory}/offsite prune.schedule=@never --password-file -`);
}

async function loseServer(): Promise<void> {
  try {
    incus.ok('stack down shop');
  } finally {
    await incus.daemon.dispose();
  }
}

beforeAll(async () => {
  registry = await OciRegistry.start();
  for (const path of [join(shop, 'data'), media]) mkdirSync(path, { recursive: true });
  writeFileSync(join(shop, 'day'), '');
  writeFileSync(join(directory, 'shop.yaml'), DOCUMENTS.map((one) => `--- ${JSON.stringify(one)}\n`).join(''));
  await quickRepository(join(directory, 'offsite'), PASSWORD);
  await startServer();
  incus.ok('image import --alias bb', (await busyboxImage(join(incus.daemon.dir, 'fixture'))).metadataPath);
  incus.ok(`apply -f ${directory}/shop.yaml --stack compose.shop`);
  write('monday');
});

afterAll(async () => {
  await registry.stop();
  await loseServer();
  rmSync(directory, { recursive: true });
});

test('the backup fails, and the status names a host path, until the user has decided on it', () => {
  expect(incus.refused('protection enable shop')).toContain('incus config device set web media source.backup=true');
  expect(incus.refused('backup create offsite --stack shop')).toContain(`is stored, but incomplete. It lacks ${media}: It is neither`);
  expect(incus.ok('protection list -f csv -c nrE')).toMatch(/^db,.* \(SAME DISK\),[^]*^web,.* \(PARTIAL\),"offsite: Leaves out .*media$/m);
  incus.ok('config device set web media source.backup=false');
  expect(incus.ok('protection list -f csv -c nrE')).not.toContain('PARTIAL');
  expect(incus.ok('backup file pull offsite db /data/day -')).toContain('monday');
});

test('a deleted file comes back to a volume, a host path and a root disk', () => {
  for (const [name, path] of FILES.filter(([, one]) => one !== '/day')) {
    incus.ok(`file delete ${name}${path}`);
    incus.ok(`backup file restore offsite ${name} ${path}`);
  }
  expect(days()).toEqual(['monday']);
  expect(incus.refused('backup file restore offsite web /uploads/day')).toContain('"/uploads/day" exists');
  expect(incus.refused('backup file pull offsite web /media -')).toContain('which it does not hold');
});

test('a drill runs in a project at its quota, and leaves nothing', () => {
  const objects = (): string[] => ['project', 'network'].map((kind) => incus.ok(`${kind} list -f csv -c n`));
  const before = objects();
  incus.ok('project set default limits.instances=2');
  incus.ok('backup drill offsite db');
  incus.ok('project unset default limits.instances');
  expect(objects()).toEqual(before);
});

test('a restored copy has neither the name nor the data of the live service', () => {
  write('tuesday');
  incus.ok('backup restore offsite db old');
  incus.ok('start old');
  expect(incus.ok('exec old -- cat /data/day /day /uploads/day').trim()).toBe('monday\nmonday\nmonday');
  expect(incus.ok('config show old')).not.toContain('the-db');
  incus.ok('delete old --force');
});

test('a restore in place takes all of it back, and keeps what it replaces', () => {
  const restore = 'backup restore offsite --stack shop --in-place';
  incus.ok('stop db --force');
  expect(incus.refused(restore)).toContain('Instance "web" is running');
  incus.ok('start db');
  expect(incus.ok(`${restore} --restart --dry-run`)).toContain(`Replace the data in ${shop}/data`);
  expect(days()).toEqual(['tuesday']);
  const [kept] = /before-restore-[\w-]+/.exec(incus.ok(`${restore} --restart`)) ?? [];
  expect(days()).toEqual(['monday']);
  expect(routeOfDb()).toBe('the-db.localhost');
  expect(readdirSync(shop)).toEqual(['data', `data.${kept}`, 'day', `day.${kept}`]);
  const snapshot = join(incus.daemon.dir, `storage-pools/default/custom-snapshots/default_uploads/${kept}`);
  for (const path of [`${shop}/data.${kept}`, snapshot]) expect(readFileSync(join(path, 'day'), 'utf8')).toBe('tuesday\n');
});

test('repeated restores in place keep the oldest copy and the two newest, and their snapshots expire', () => {
  const [, oldest] = readdirSync(shop);
  const kept = [1, 2, 3].map(() => /before-restore-[\w-]+/.exec(incus.ok('backup restore offsite --stack shop --in-place --restart'))?.[0]);
  const names = [oldest?.slice('data.'.length), ...kept.slice(1)];
  expect(readdirSync(shop)).toEqual(['data', 'day'].flatMap((path) => [path, ...names.map((name) => `${path}.${name}`)]));
  for (const list of ['snapshot list db', 'storage volume snapshot list default uploads']) {
    const snapshots = JSON.parse(incus.ok(`${list} -f json`)) as { name: string; expires_at: string }[];
    expect(snapshots.map(({ name }) => basename(name))).toEqual(names);
    expect(snapshots.filter(({ expires_at }) => Date.parse(expires_at) < Date.now())).toEqual([]);
  }
});

test('one command restores it on an empty server, with its addresses', async () => {
  const before = leases();
  await loseServer();
  rmSync(shop, { recursive: true });
  await startServer(registry.environment);
  incus.ok('backup restore offsite --stack shop --start');
  expect([days(), leases(), routeOfDb()]).toEqual([['monday'], before, 'the-db.localhost']);
  expect(readdirSync(shop)).toEqual(['data', 'day']);
  expect(incus.ok('stack list -f csv')).toMatch(/^shop,RUNNING/);
});

test('the deletion of a backup takes its whole set', () => {
  incus.ok(`backup delete offsite ${incus.ok('backup list offsite db -f csv -c I').trim()}`);
  expect(incus.ok('backup list offsite -f csv')).toBe('');
});

test('a backup with images gives fresh root disks on an empty server without the registry', async () => {
  const config = { Cmd: ['sh', '-c', 'trap exit TERM; sleep 86400 & wait'] };
  const apply = (word: string): string => {
    const common = { network_mode: 'none', environment: { WORD: word } };
    const services = { db: { ...common, image: `localhost:${registry.port}/db` }, web: { ...common, image: 'app:1' } };
    writeFileSync(join(shop, 'compose.yaml'), JSON.stringify({ services }));
    return incus.ok(`apply -f ${shop}/compose.yaml`);
  };
  incus.ok('stack down shop');
  registry.publish('db', 'latest', { config });
  writeFileSync(join(directory, 'app.tar'), savedImage('app:1', config));
  incus.ok(`image import ${directory}/app.tar`);
  apply('one');
  for (const name of ['shop-db', 'shop-web']) incus.ok(`exec ${name} -- touch /stale`);
  const images = incus.ok('image list -f csv -c lFd');
  incus.ok('backup create offsite --stack shop --with-images');

  await loseServer();
  await registry.stop();
  await startServer();
  incus.ok('backup restore offsite --stack shop --start');
  expect(incus.ok('image list -f csv -c lFd')).toBe(images);
  expect(incus.ok('exec shop-db -- ls /')).toContain('stale');
  apply('two');
  for (const name of ['shop-db', 'shop-web']) expect(incus.ok(`exec ${name} -- ls /`)).not.toContain('stale');
  expect(incus.ok('stack run shop db -- env')).toContain('WORD=two');
});

test('a backup names an image that is gone, and a prune removes the images of a deleted backup', async () => {
  const first = incus.backups('offsite').find(({ series, stack }) => series === stack?.series);
  incus.ok('config set shop-web backups.images=true');
  incus.ok('image delete local:app:1');
  const { stderr } = incus.daemon.incus(['backup', 'create', 'offsite', '--stack', 'shop'], { client: 'ours' });
  expect(stderr).toMatch(/lacks the image \w+ of shop-web: The server no longer has it/);
  incus.ok(`backup delete offsite ${first?.id}`);
  incus.ok('backup prune offsite');
  const restic = stockRestic(await resticPath(), join(directory, 'offsite'));
  expect(JSON.parse(restic('snapshots', '--json', '--tag=incus-image'))).toHaveLength(1);

  const fingerprint = incus.ok('image list -f csv -c F').trim();
  incus.ok(`image delete ${fingerprint}`);
  incus.ok('backup restore offsite --stack shop --in-place --restart');
  expect(incus.ok('image list -f csv -c F').trim()).toBe(fingerprint);
});
