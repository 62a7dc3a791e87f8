/**
 * The rolling upgrade from the previous release, with healing, replication, scheduled backups, stacks and routes. The cluster has all
 * the settings that the upgrade to that release had stored. Each test begins where the last one ended.
 */
import { type ChildProcess, execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { RELEASE } from '@incus/api/server/release.js';
import type { BackupJob } from '@incus/api/storage/backup-repository.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { migrations } from '@incus/db/migrations/all.js';
import { silenceHost } from '../fixtures/fence.js';
import { Hosts, relayPort } from '../fixtures/hosts.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { PREVIOUS } from '../fixtures/released-sources.mjs';
import { until } from '../fixtures/until.js';
import { MEMBERS, UpgradedCluster } from '../fixtures/upgrade/upgraded-cluster.js';
import { previousRelease } from '../fixtures/upgrade/versions.js';
import { ROOT } from '../harness/root.js';

jest.setTimeout(600_000);

const REMOVED_KEYS: ConfigMap = {
  'apply.down_deletes_files': 'true',
  'apply.exact': 'true',
  'apply.keep_init': 'true',
  'apply.keep_roots': 'true',
  'apply.plain_names': 'true',
  'apply.rewind_all': 'true',
  'apply.separate_services': 'true',
  'apply.share_routes': 'true',
  'health.basic_status': 'true',
  'ingress.private_visitors': 'false',
  'instances.disk.any_options': 'true',
  'instances.import.force': 'true',
  'instances.keep_host_paths': 'true',
  'notifications.always_resolved': 'true',
};
const KEPT_KEYS: ConfigMap = { 'audit.max_records': '0', 'cluster.healing_stalled_pools': 'false', 'instances.disk.later_mounts': 'true' };
const FORMER_DEFAULTS: ConfigMap = { ...REMOVED_KEYS, ...KEPT_KEYS, 'cluster.cold_start_wait': '0' };

/** The stack `wiki` is older than those keys. `shop` has the layout that they give: its instances have the names of its services. */
const SERVICES = ['wiki-pages', 'db', 'web'];
const ROUTES = ['wiki.lan', 'shop.lan'];
const PUBLIC_VISITOR = '203.0.113.9';

let dir: string;
let previous: string;
let registry: OciRegistry;
let hosts: Hosts;
let relays: ChildProcess[];
let fleet: UpgradedCluster;

const inApps = (line: string): Promise<string> => fleet.ok(1, `--project apps ${line}`);

/** Expects that no request to any member fails during `work`. */
async function withoutFailure<T>(work: () => Promise<T>): Promise<T> {
  const load = fleet.load(ROUTES);
  try {
    expect((await load.collect()).failures).toEqual([]);
    const result = await work();
    expect((await load.collect()).failures).toEqual([]);
    return result;
  } finally {
    await load.stop();
  }
}

async function writeNote(at: number, text: string): Promise<void> {
  writeFileSync(join(dir, 'note'), text);
  await fleet.ok(at, `file push ${dir}/note upgraded${at}/note`);
}

/** Waits until every member has a lease that is shorter than the threshold. */
async function setHealing(seconds: number): Promise<void> {
  await fleet.ok(1, `config set cluster.healing_threshold=${seconds}`);
  const leases = ['admin', 'sql', 'global', `SELECT 'count ' || COUNT(*) FROM nodes_leases WHERE lease_ms < ${seconds * 1000}`];
  await until(async () => (await fleet.incus(1, leases)).stdout.includes(`count ${MEMBERS.length}`), 60_000, 'the leases');
}

async function protectInstances(): Promise<void> {
  writeFileSync(join(dir, 'password'), 'upgraded\n');
  await fleet.ok(1, `backup repository create offsite ${dir}/backups --password-file ${dir}/password`);
  for (const at of MEMBERS) {
    await writeNote(at, 'before the upgrade');
    await fleet.ok(1, `config set upgraded${at} replication.members=m${(at % MEMBERS.length) + 1} replication.interval=1m`);
    await fleet.ok(1, `replication sync upgraded${at}`);
  }
  // On `dir` a backup would freeze its container, which then refuses an exec, with or without an upgrade.
  await fleet.ok(1, 'profile set default backups.quiesce=false');
  fleet.cluster.ok(1, 'profile', 'set', 'default', 'backups.repository=offsite', 'backups.schedule=* * * * *');
  await setHealing(60);
}

async function backupJobs(): Promise<BackupJob[]> {
  const jobs = (await fleet.get(1, '/1.0/x-backup-jobs')) as BackupJob[];
  return jobs.filter(({ type }) => type === 'container');
}

function applyStack(name: 'wiki' | 'shop', mode: string): Promise<string> {
  const service = { image: `localhost:${registry.port}/app`, environment: { MODE: mode }, stop_signal: 'SIGKILL', restart: 'always' };
  const files = {
    wiki: { services: { pages: { ...service, 'x-incus': { routes: 'wiki.lan' } } } },
    shop: {
      services: { db: { ...service, volumes: ['tables:/data'] }, web: { ...service, 'x-incus': { routes: 'shop.lan' } } },
      volumes: { tables: {} },
    },
  };
  mkdirSync(join(dir, name), { recursive: true });
  writeFileSync(join(dir, name, 'compose.yaml'), JSON.stringify(files[name]));
  return inApps(`apply -f ${dir}/${name}`);
}

/** @returns The HTTP status that a visitor at that address gets from the proxy of m1. */
function statusFor(visitor: string, route: string): string {
  const [program = '', ...args] = hosts.lan.on(0);
  const target = ['--interface', visitor, '--resolve', `${route}:443:${hosts.lan.address(0)}`, `https://${route}/`];
  const options = ['--silent', '--insecure', '--noproxy', '*', '--output', join(dir, 'page'), '--write-out', '%{http_code}'];
  return execFileSync(program, [...args, 'sh', '-c', 'curl "$@" || true', 'sh', ...options, ...target], { encoding: 'utf8' });
}

async function deployStacks(): Promise<void> {
  registry.publish('app', 'latest', { files: { 'www/index.html': '{}' }, config: { Cmd: ['httpd', '-f', '-h', '/www'] } });
  await fleet.ok(1, 'config set ingress.address=0.0.0.0');
  await fleet.ok(1, 'network create apps --type=mesh');
  await fleet.ok(1, 'project create apps');
  await inApps('profile device add default root disk path=/ pool=default');
  await inApps('profile device add default eth0 nic network=apps');
  await applyStack('wiki', 'test');
  for (const [key, value] of Object.entries(FORMER_DEFAULTS)) await fleet.ok(1, `config set ${key}=${value}`);
  await applyStack('shop', 'test');
  writeFileSync(join(dir, 'licence'), 'paid');
  for (const path of [...SERVICES, 'db/data']) await inApps(`file push ${dir}/licence ${path}/licence`);

  execFileSync('ip', ['-n', hosts.lan.machine(0), 'address', 'add', PUBLIC_VISITOR, 'dev', 'lo']);
  for (const route of ROUTES) await until(() => statusFor(PUBLIC_VISITOR, route) === '200', 30_000, `the route of ${route}`);
}

async function expectFilesOfServices(): Promise<void> {
  for (const path of [...SERVICES, 'db/data']) expect([path, await inApps(`file pull ${path}/licence -`)]).toEqual([path, 'paid']);
}

async function formerDefaultsAt(at: number): Promise<ConfigMap> {
  const { config } = (await fleet.get(at, '/1.0')) as { config: ConfigMap };
  return Object.fromEntries(Object.entries(config).filter(([key]) => key in FORMER_DEFAULTS));
}

beforeAll(async () => {
  dir = mkdtempSync(join(tmpdir(), 'incus-ts-previous-'));
  previous = previousRelease();
  registry = await OciRegistry.start();
  hosts = await Hosts.make(MEMBERS.length);
  relays = relayPort(hosts.all, registry.port, dir);
  fleet = await UpgradedCluster.start(previous, { hosts, environment: registry.environment });
  // From now on the sockets stay open, as under systemd.
  for (const at of MEMBERS) await fleet.install(at, previous);
  await deployStacks();
  await protectInstances();
});

afterAll(async () => {
  await fleet?.dispose();
  for (const relay of relays) relay.kill();
  hosts.dispose();
  await registry.stop();
  rmSync(dir, { recursive: true });
});

test('a member is upgraded and goes back without a failed request, and the previous release reads what it wrote', async () => {
  await withoutFailure(() => fleet.install(1, ROOT));
  expect(await fleet.ok(2, 'cluster list -f csv -c nv')).toBe(`m1,${RELEASE}\nm2,${PREVIOUS.version}\nm3,${PREVIOUS.version}\n`);
  await writeNote(1, 'written by the newer version');
  await withoutFailure(async () => {
    await fleet.ok(1, 'backup create offsite upgraded1');
    // From the newer version to the older one, and in the other direction.
    for (const at of [1, 3]) await fleet.ok(1, `replication sync upgraded${at}`);
    for (const [writer, reader] of [
      [1, 2],
      [2, 1],
    ] as const) {
      await fleet.ok(writer, `config set images.remote_cache_expiry=2${writer}`);
      expect(await fleet.ok(reader, 'config get images.remote_cache_expiry')).toBe(`2${writer}\n`);
    }
  });
  await fleet.ok(1, 'storage bucket create default photos');

  await withoutFailure(() => fleet.install(1, previous));
  expect(await formerDefaultsAt(1)).toEqual(FORMER_DEFAULTS);
  expect(await fleet.ok(1, 'backup file pull offsite upgraded1 /note -')).toBe('written by the newer version');
  await fleet.ok(1, `storage bucket export default photos ${dir}/photos.tar.gz`);
  expect(await fleet.ok(1, 'query /1.0/x-operations?limit=1000')).toContain('Backing up instance to repository');
});

test('"incus cluster upgrade" upgrades all members and takes the schema step without a failed request or a restarted container', async () => {
  const services = await inApps('list -f csv -c np');
  const said = await withoutFailure(() => fleet.ok(1, 'cluster upgrade --settle 1', ROOT));
  expect(said.match(/^Upgraded member/gm)).toHaveLength(MEMBERS.length);
  expect(said).toContain(`The cluster runs version ${RELEASE}`);
  expect((await fleet.state(2)).schema).toBe(migrations.length);
  expect(await fleet.ok(1, 'list -f csv -c p')).toBe(`${fleet.inits.join('\n')}\n`);
  expect(await inApps('list -f csv -c np')).toBe(services);
});

test('the removed keys and the wait of 0 are gone, the other keys stay, and the refusal of a removed key names its replacement', async () => {
  for (const at of MEMBERS) expect(await formerDefaultsAt(at)).toEqual(KEPT_KEYS);
  const rows = await fleet.incus(1, ['admin', 'sql', 'global', 'SELECT key FROM config']);
  expect(Object.keys(FORMER_DEFAULTS).filter((key) => rows.stdout.includes(key))).toEqual(Object.keys(KEPT_KEYS));
  for (const [key, value] of Object.entries(REMOVED_KEYS))
    expect(await fleet.refused(2, `config set ${key}=${value}`)).toContain('removed');
  expect(await fleet.refused(2, 'config set ingress.private_visitors=false')).toContain('allow=any');
});

test('a route with a private name now refuses a public visitor', async () => {
  for (const route of ROUTES) {
    await until(() => statusFor(PUBLIC_VISITOR, route) === '403', 10_000, `${route} to refuse the visitor`);
    expect(statusFor(hosts.lan.address(0), route)).toBe('200');
  }
});

test('no service has lost a file, also after its Compose file is applied again, or restarts it', async () => {
  await expectFilesOfServices();
  for (const stack of ['wiki', 'shop'] as const) await applyStack(stack, 'test');
  await expectFilesOfServices();
  await applyStack('shop', 'live');
  expect(await inApps('exec web -- env')).toContain('MODE=live');
  await expectFilesOfServices();
  for (const stack of ['wiki', 'shop']) await inApps(`stack down ${stack} --volumes --yes`);
});

test('the schedule backs up every instance after the upgrade', async () => {
  for (const at of MEMBERS) await writeNote(at, 'after the upgrade');
  for (const at of MEMBERS) {
    let checked: string | undefined;
    const hasNote = async (): Promise<boolean> => {
      const job = (await backupJobs()).find(({ name }) => name === `upgraded${at}`);
      if (job?.status !== 'succeeded' || job.succeeded_at === checked) return false;
      checked = job.succeeded_at;
      return (await fleet.ok(1, `backup file pull offsite upgraded${at} /note -`)) === 'after the upgrade';
    };
    await until(hasNote, 150_000, `a scheduled backup of upgraded${at}`);
  }
  expect((await backupJobs()).map(({ error }) => error)).toEqual(['', '', '']);
});

test('a member that is lost after the upgrade is healed from a replica, and a restore brings its instance back', async () => {
  const place = (): Promise<string> => fleet.ok(1, 'list upgraded3 -f csv -c sL');
  await fleet.ok(1, 'profile unset default backups.schedule');
  await fleet.ok(1, 'replication sync upgraded3');
  await setHealing(20);
  await fleet.cluster.member(3).crash();
  silenceHost(fleet.cluster.member(3).dir);
  await until(async () => (await place()) === 'RUNNING,m1\n', 120_000, 'the failover');
  expect(await fleet.ok(2, 'exec upgraded3 -- cat /note')).toBe('after the upgrade');

  await fleet.install(3, ROOT);
  await fleet.ok(1, 'cluster restore m3 --force');
  expect(await place()).toBe('RUNNING,m3\n');
  expect(await fleet.ok(2, 'exec upgraded3 -- cat /note')).toBe('after the upgrade');
});
