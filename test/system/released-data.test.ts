import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { chmodSync, cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import type { UpgradeState } from '@incus/api/cluster/upgrade.js';
import type { UsageHistory } from '@incus/api/host/usage.js';
import type { InstanceEgress } from '@incus/api/instances/egress.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { migrations } from '@incus/db/migrations/all.js';
import { StateDirectory } from '@incus/drivers/instance/lxc/state/state-directory.js';
import { SERVER_KEY, UsageStore } from '../../apps/incusd/src/monitoring/usage-history/usage-store.js';
import { hasCriu } from '../../tools/criu.mjs';
import { type CommandResult, TestDaemon } from '../fixtures/daemon.js';
import { TestEtcd } from '../fixtures/etcd.js';
import { S3Client } from '../fixtures/s3-client.js';
import { testIf } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(240_000);

/** Where the folders were when they were packed: pools know their own path. */
const PLACE = '/tmp/incus-ts-released';
const ARCHIVES = join(import.meta.dirname, '../fixtures/released');
const versionsWith = (part: string): string[] =>
  readdirSync(ARCHIVES).filter((version) => existsSync(join(ARCHIVES, version, `${part}.tar.xz`)));

type Facts = Readonly<Record<string, unknown>>;

function unpack(version: string, what: string): Facts {
  const result = spawnSync('tar', ['-C', PLACE, '--numeric-owner', '--xattrs', '-xpJf', join(ARCHIVES, version, `${what}.tar.xz`)]);
  if (result.status !== 0) throw new Error(`the fixture cannot be unpacked: ${result.stderr.toString()}`);
  return JSON.parse(readFileSync(join(PLACE, 'facts.json'), 'utf8')) as Facts;
}

/** Values that a start of the daemon changes, such as the leader, the version and measurements. */
const MEASURED = new Set(['state', 'last_used_at', 'roles', 'message', 'x_release', 'volatile.last_state.ready']);

/** Everything that was said is said again; objects may have new fields, and lists of users another order. */
function expectKept(now: unknown, before: unknown, where: string): void {
  if (Array.isArray(before)) {
    expect({ where, count: (now as unknown[]).length }).toEqual({ where, count: before.length });
    const [left, right] = [before, now as unknown[]].map((list) => (list.every((one) => typeof one === 'string') ? list.toSorted() : list));
    left?.forEach((one, index) => expectKept(right?.[index], one, `${where}/${index}`));
  } else if (typeof before === 'object' && before !== null) {
    for (const [key, value] of Object.entries(before))
      if (!MEASURED.has(key)) expectKept((now as Facts | null | undefined)?.[key], value, `${where}/${key}`);
  } else if (before === null) {
    // That is how some empty lists and maps were written.
    expect({ where, entries: Object.keys(now ?? {}) }).toEqual({ where, entries: [] });
  } else expect({ where, value: now }).toEqual({ where, value: before });
}

beforeEach(() => {
  mkdirSync(PLACE);
  chmodSync(PLACE, 0o711);
});
afterEach(() => rmSync(PLACE, { recursive: true, force: true }));

describe.each(versionsWith('server'))('what version %s stored', (version) => {
  test('on a server is all there, its containers run with their files, and their snapshots can be restored', async () => {
    const facts = unpack(version, 'server');
    const daemon = TestDaemon.at(join(PLACE, 'server'));
    const ours = { client: 'ours' } as const;
    try {
      await daemon.launch();
      for (const [path, before] of Object.entries(facts)) expectKept(JSON.parse(daemon.ok(['query', path], ours)), before, path);

      expect(daemon.ok(['file', 'pull', 'one/root/second', '-'], ours)).not.toBe('');
      daemon.ok(['snapshot', 'restore', 'one', 'before'], ours);
      expect(daemon.incus(['file', 'pull', 'one/root/second', '-'], ours)).toMatchObject({ status: 1 });
      for (const name of ['one', 'two']) {
        for (const program of ['sbin/init', 'bin/busybox'])
          daemon.ok(['file', 'push', '/bin/busybox', `${name}/${program}`, '--mode=755'], ours);
        daemon.ok(['start', name], ours);
        expect(daemon.ok(['exec', name, '--', '/bin/busybox', 'cat', '/root/first'], ours)).not.toBe('');
      }
      daemon.ok(['delete', '--force', 'one', 'two'], ours);
      daemon.ok(['network', 'delete', 'brreleased'], ours);
    } finally {
      await daemon.discard();
    }
  });

  test('on the members of a cluster is all there when they start together, and the cluster migrates directly to this schema', async () => {
    const facts = unpack(version, 'cluster');
    const members = ['m1', 'm2', 'm3'].map((name) => TestDaemon.at(join(PLACE, name), ['--fake']));
    const ours = { client: 'ours' } as const;
    try {
      for (const member of members) member.spawn();
      await Promise.all(members.map((member) => member.becomeReady()));
      for (const member of members)
        for (const [path, before] of Object.entries(facts)) expectKept(JSON.parse(member.ok(['query', path], ours)), before, path);
      for (const member of members) {
        const schema = (): number => (JSON.parse(ok(member, 'query /1.0/x-upgrade')) as UpgradeState).schema;
        await until(() => schema() === migrations.length, 20_000, 'the last schema step');
      }
      members[2]?.ok(['profile', 'create', 'later'], ours);
      expect(members[0]?.ok(['profile', 'list', '--format', 'csv'], ours)).toContain('later');
    } finally {
      await Promise.all(members.map((member) => member.discard()));
    }
  });
});

const ok = (daemon: TestDaemon, line: string): string => daemon.ok(line.split(' '), { client: 'ours' });
const errorOf = (daemon: TestDaemon, line: string): string => daemon.incus(line.split(' '), { client: 'ours' }).stderr;
const newer = (format: string): string => `has version 2 of the format "${format}", and this release reads up to version 1`;

/** After more than four days switched off, a daemon distrusts its clock. Fixtures are older than that. */
async function launchLater(daemon: TestDaemon): Promise<void> {
  await daemon.launch();
  ok(daemon, 'admin accept-clock');
}

function expectFacts(daemon: TestDaemon, facts: Facts): void {
  for (const [path, before] of Object.entries(facts)) expectKept(JSON.parse(ok(daemon, `query ${path}`)), before, path);
}

/** The images have no programs. Services mount this directory. */
const lendPrograms = (): void => cpSync('/bin/busybox', join(PLACE, 'programs/busybox'), { dereference: true });

const changeJson = (path: string, changes: object): void =>
  writeFileSync(path, JSON.stringify({ ...(JSON.parse(readFileSync(path, 'utf8')) as object), ...changes }));

describe.each(versionsWith('formats'))('the stored formats of version %s', (version) => {
  const s3 = new S3Client(9000, { 'access-key': 'released-access', 'secret-key': 'released-secret' });
  const BACKUPS = '/1.0/x-backup-repositories/offsite/backups?recursion=1';
  let daemon: TestDaemon;
  let facts: Facts;
  beforeEach(async () => {
    facts = unpack(version, 'formats');
    // The daily upkeep is overdue by now, and would run beside each test.
    const noPrune = `UPDATE backup_repositories SET config = json_set(config, '$."prune.schedule"', '@never', '$."verify.schedule"', '@never') || '';`;
    writeFileSync(join(PLACE, 'server/database/patch.global.sql'), noPrune);
    daemon = TestDaemon.at(join(PLACE, 'server'), [], [join(ARCHIVES, 'without-kvm.sh')]);
    await launchLater(daemon);
  });
  afterEach(() => daemon.discard());

  test('the histories are complete, the bucket serves its objects, and the saved VM resumes', async () => {
    expectFacts(daemon, facts);

    // The API answers only for ranges that end now. The last step was still incomplete.
    const { start, step, series } = JSON.parse(readFileSync(join(PLACE, 'usage.json'), 'utf8')) as UsageHistory;
    const usage = new UsageStore(join(daemon.dir, 'database'));
    const [key = ''] = (await usage.keys()).filter((one) => one !== SERVER_KEY);
    const read = await usage.read(key, 'hour', (start + step * (series.cpu.length - 1)) * 1000);
    const first = series.cpu.findIndex((value) => value !== null);
    expect(series.cpu[first]).toBeGreaterThan(0);
    expect(read.series.cpu.slice(0, first + 1)).toEqual(series.cpu.slice(0, first + 1));

    const object = await s3.ask('GET', '/photos/album/one.txt');
    expect(object.body.toString()).toBe('first object');
    expect(object.headers).toMatchObject({ 'content-type': 'text/plain', 'x-amz-meta-camera': 'pinhole', 'cache-control': 'no-store' });
    const upload = `/photos/unfinished?uploadId=${(await s3.ask('GET', '/photos?uploads')).all('UploadId')[0]}`;
    const part = `<Part><PartNumber>1</PartNumber><ETag>${(await s3.ask('GET', upload)).all('ETag')[0]}</ETag></Part>`;
    expect((await s3.ask('POST', upload, `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`)).code).toBe('');
    expect((await s3.ask('GET', '/photos/unfinished')).body.toString()).toBe('first part');

    ok(daemon, 'start saved');
    try {
      await until(() => ok(daemon, 'console saved --show-log').includes('++'), 30_000, 'the guest to print');
      // It prints this when it boots.
      expect(ok(daemon, 'console saved --show-log')).not.toContain('#');
    } finally {
      ok(daemon, 'stop --force saved');
    }
  });

  test('the backups of a container, a VM and a volume are restored, and the next backup builds on them', () => {
    ok(daemon, 'backup restore offsite web again');
    expect(ok(daemon, 'file pull again/root/note -')).toBe('kept in a backup\n');
    ok(daemon, 'backup restore offsite --volume default/data again');
    expect(ok(daemon, 'storage volume file pull default again/note -')).toBe('kept in a backup\n');
    ok(daemon, 'backup restore offsite saved restored');
    const disk = (name: string): Buffer => readFileSync(join(daemon.dir, 'storage-pools/default/virtual-machines', name, 'root.img'));
    expect(disk('restored').equals(disk('saved'))).toBe(true);
    ok(daemon, 'backup create offsite web');
    ok(daemon, 'backup verify offsite');
  });

  test('a new server recovers from the backup of the server', async () => {
    await daemon.discard();
    daemon = await TestDaemon.start({ name: 'released-heir' });
    writeFileSync(join(PLACE, 'password'), 'released\n');
    ok(daemon, `backup repository create offsite ${PLACE}/repository --password-file ${PLACE}/password`);
    ok(daemon, 'backup recover server offsite');
    await daemon.stop();
    await daemon.launch();
    expect(ok(daemon, 'config get operations.retention')).toBe('100y\n');
  });

  test('with a newer version, a backup, a bucket and a history are refused by name and kept', async () => {
    const repository = join(PLACE, 'repository');
    const { id = '' } = (facts[BACKUPS] as RepositoryBackup[]).find(({ name }) => name === 'web') ?? {};
    const env = { ...process.env, RESTIC_PASSWORD: 'released' };
    execFileSync('restic', ['--no-cache', '--repo', repository, 'tag', '--add', 'incus-format=2', id], { env });
    const snapshots = readdirSync(join(repository, 'snapshots'));
    for (const line of ['backup restore offsite web again', 'backup prune offsite', 'backup verify offsite --repair'])
      expect(errorOf(daemon, line)).toContain(newer('backup'));
    expect(readdirSync(join(repository, 'snapshots'))).toEqual(snapshots);
    expect(ok(daemon, 'backup file pull offsite --volume default/data /note -')).toBe('kept in a backup\n');

    const bucket = join(daemon.dir, 'storage-pools/default/buckets/default_photos');
    writeFileSync(join(bucket, 'formats.json'), '{"bucket":2}');
    expect((await s3.ask('PUT', '/photos/album/one.txt', 'replaced')).all('Message')[0]).toContain(newer('bucket'));
    expect(readFileSync(join(bucket, 'data/album/one.txt'), 'utf8')).toBe('first object');

    await daemon.stop();
    changeJson(join(daemon.dir, 'database/formats.json'), { 'usage-history': 2 });
    expect(await TestDaemon.attempt(daemon.dir)).toMatchObject({ status: 1, stderr: expect.stringContaining(newer('usage-history')) });
  });
});

describe.each(versionsWith('stack'))('the stack of version %s', (version) => {
  let daemon: TestDaemon;
  let facts: Facts;
  beforeEach(async () => {
    facts = unpack(version, 'stack');
    lendPrograms();
    daemon = TestDaemon.at(join(PLACE, 'server'));
    await daemon.launch();
  });
  afterEach(() => daemon.dispose());

  const inService = (service: string, line: string): string => `exec shop-${service} -- /bin/busybox ${line}`;

  /** Each service serves its volume, and the other one reads it by name over the mesh network. */
  async function expectServed(note: string, edition: number): Promise<void> {
    for (const [client, server] of Object.entries({ web: 'db', db: 'web' })) {
      const download = inService(client, `wget -qO- http://${server}/note`);
      await until(() => errorOf(daemon, download) === '', 20_000, `${client} to reach ${server}`);
      expect(ok(daemon, download)).toBe(`${server} ${note}\n`);
    }
    expect(ok(daemon, inService('db', 'cat /version'))).toBe(`image ${edition}\n`);
    expect(ok(daemon, inService('db', 'env'))).toContain(`EDITION=${edition}\n`);
  }

  test('runs on its mesh network, and a rollback brings back the former image, settings and data', async () => {
    expectFacts(daemon, facts);
    ok(daemon, 'stack start shop');
    await expectServed('at the end', 2);
    ok(daemon, 'stack rollback shop --yes');
    await expectServed('before the update', 1);
  });

  test('matches its Compose file, and comes back from its backup set after it was deleted with its volumes', async () => {
    const ids = (): string => ok(daemon, 'list -f csv -c n,p');
    ok(daemon, 'stack start shop');
    const before = ids();
    ok(daemon, `apply -f ${PLACE}/shop`);
    expect(ids()).toBe(before);

    ok(daemon, 'stack down shop --volumes --yes');
    expect(ok(daemon, 'storage volume list default -f csv')).not.toContain('shop');
    ok(daemon, 'backup restore offsite shop-db');
    ok(daemon, `apply -f ${PLACE}/shop`);
    await expectServed('in the backup', 2);
  });
});

describe.each(versionsWith('routes'))('the routes and restrictions of version %s', (version) => {
  let daemon: TestDaemon;
  let facts: Facts;
  beforeEach(async () => {
    facts = unpack(version, 'routes');
    lendPrograms();
    daemon = TestDaemon.at(join(PLACE, 'server'));
    await launchLater(daemon);
  });
  afterEach(() => daemon.dispose());

  /** @param ca The file of the only CA that the client trusts. */
  function download(host: string, ca: string): string {
    const options = ['--silent', '--fail', '--noproxy', '*', '--cacert', join(PLACE, ca), '--resolve', `${host}:443:127.0.0.1`];
    return spawnSync('curl', [...options, `https://${host}/version`], { encoding: 'utf8' }).stdout;
  }

  test('each route is served with its certificate, and the egress list refuses other names', async () => {
    // The CA is signed again with name constraints. Its former certificate still works below.
    const { '/1.0/x-route-ca': _ca, ...kept } = facts;
    expectFacts(daemon, kept);
    ok(daemon, 'stack start site');
    for (const [host, ca] of Object.entries({ 'site.localhost': 'routes-ca.crt', 'own.localhost': 'own.crt' }))
      await until(() => download(host, ca) === 'image 1\n', 30_000, `the route of ${host}`);

    const egress = (): InstanceEgress => JSON.parse(ok(daemon, 'query /1.0/instances/site-agent/x-egress')) as InstanceEgress;
    const isRefused = (): boolean => {
      expect(errorOf(daemon, 'exec site-agent -- /bin/busybox wget -qO- http://other.example/')).toContain('bad address');
      return egress().refused.some(({ destination }) => destination === 'other.example');
    };
    await until(isRefused, 30_000, 'the refusal of a name');
    expect(egress().allowed.toSorted()).toEqual(['*.mirror.example:443', 'allowed.example:443', 'allowed.example:80']);
  });

  test('the stored files match the stack, and a shorter lifetime does not move the deadline', () => {
    expect(ok(daemon, 'stack cat site .env --revision 1')).toBe('GREETING=first\n');
    ok(daemon, 'stack start site');
    const before = ok(daemon, 'list -f csv -c n,p');
    ok(daemon, 'stack up site');
    expect(ok(daemon, 'list -f csv -c n,p')).toBe(before);
    expect(ok(daemon, 'exec site-front -- /bin/busybox env')).toContain('GREETING=second\n');

    const stored = (facts['/1.0/instances?recursion=1'] as Instance[]).find(({ name }) => name === 'job')?.config ?? {};
    ok(daemon, 'extend job 1h');
    expect(ok(daemon, 'config get job volatile.lifetime.deadline')).toBe(`${stored['volatile.lifetime.deadline']}\n`);
  });
});

test.each(versionsWith('etcd'))(
  'a cluster of version %s is rebuilt from its log in etcd, uses its replica, and refuses a newer log',
  async (version) => {
    const facts = unpack(version, 'etcd');
    const [one, two] = [TestDaemon.at(join(PLACE, 'm1')), TestDaemon.at(join(PLACE, 'm2'))];
    const logFile = ({ dir }: TestDaemon, name: string): string =>
      join(dir, 'database', readdirSync(join(dir, 'database')).find((entry) => entry.startsWith('etcd-')) ?? '', name);
    const etcd = await TestEtcd.start();
    try {
      await etcd.restore(join(PLACE, 'etcd.db'));
      // All that this member knows must then come from etcd.
      rmSync(join(two.dir, 'database/global'), { recursive: true });
      for (const member of [one, two]) {
        changeJson(logFile(member, 'etcd.json'), { endpoints: etcd.endpoints });
        for (const name of ['ca.crt', 'client.crt', 'client.key'])
          writeFileSync(logFile(member, name), readFileSync(join(etcd.folder, name)));
      }
      // The first member stays lost, so that it cannot send the replica again.
      await two.launch();

      ok(two, 'cluster remove m1 --force --yes');
      await until(() => errorOf(two, 'file pull web/root/note -') === '', 60_000, 'the replica to become the instance');
      expect(ok(two, 'list web -f csv -c L')).toBe('m2\n');
      expectFacts(two, facts);
      ok(two, 'snapshot restore web first');
      expect(ok(two, 'file pull web/root/note -')).toBe('kept in a replica\n');

      await two.crash();
      changeJson(logFile(one, 'etcd.json'), { format: 2 });
      expect((await TestDaemon.attempt(one.dir)).stderr).toContain(newer('etcd-settings'));
      const origin = etcd.keys('').find((key) => key.endsWith('/state/origin')) ?? '';
      etcd.ctl('put', origin, '{"format":2}');
      two.spawn();
      await until(() => two.log.replaceAll('\\', '').includes(newer('etcd-log')), 30_000, 'the refusal of the log');
      expect(etcd.ctl('get', '--print-value-only', origin)).toBe('{"format":2}\n');
    } finally {
      await Promise.all([one.discard(), two.discard()]);
      etcd.dispose();
    }
  },
);

/** @returns The values of a query for one column. */
function select(daemon: TestDaemon, database: 'global' | 'local', query: string): string[] {
  const rows = daemon.ok(['admin', 'sql', database, query, '--format', 'csv'], { client: 'ours' });
  return rows.split('\n').filter((row) => row !== '');
}

test('the exports of each version are imported with their settings, files and snapshots', async () => {
  const daemon = await TestDaemon.start({ name: 'released-exports' });
  try {
    ok(daemon, 'storage create default dir');
    ok(daemon, 'profile device add default root disk path=/ pool=default');
    for (const version of versionsWith('exports')) {
      unpack(version, 'exports');
      const name = `from-${version}`;
      ok(daemon, `import ${PLACE}/web.tar.gz ${name}`);
      ok(daemon, `storage volume import default ${PLACE}/data.tar.gz ${name}`);
      const notes = (): string =>
        ok(daemon, `file pull ${name}/root/note -`) + ok(daemon, `storage volume file pull default ${name}/note -`);
      expect(ok(daemon, `config get ${name} user.role`) + ok(daemon, `storage volume get default ${name} user.team`)).toBe('front\nshop\n');
      expect([version, notes()]).toEqual([version, 'at the end\n'.repeat(2)]);
      ok(daemon, `snapshot restore ${name} first`);
      ok(daemon, `storage volume snapshot restore default ${name} first`);
      expect([version, notes()]).toEqual([version, 'in the snapshot\n'.repeat(2)]);
    }
  } finally {
    await daemon.discard();
  }
});

describe.each(versionsWith('compose'))('the Compose file that version %s applied', (version) => {
  const registry = join(PLACE, 'registry');
  const environment = { SSL_CERT_FILE: join(registry, 'tls.crt') };
  const file = join(PLACE, 'shop/compose.yaml');
  let daemon: TestDaemon;
  let server: ChildProcess;
  let facts: Facts;
  beforeEach(async () => {
    facts = unpack(version, 'compose');
    lendPrograms();
    server = spawn(process.execPath, [join(ARCHIVES, 'registry.mjs'), registry, '5000'], { stdio: 'inherit' });
    daemon = TestDaemon.at(join(PLACE, 'server'));
    daemon.environment = environment;
    await launchLater(daemon);
  });
  afterEach(async () => {
    server.kill();
    await daemon.dispose();
  });

  const apply = (): string => daemon.ok(['apply', '-f', file], { client: 'ours', env: environment });
  const rowsOf = (name: string): string => ok(daemon, `exec ${name} -- /bin/busybox cat /data/rows /state/rows`);

  test('is a stack, and keeps its instances, data and schedules through an apply, a new image and the change to its own networks', async () => {
    expectFacts(daemon, facts);
    ok(daemon, 'stack start shop');
    expect(ok(daemon, 'stack list -f csv')).toBe('shop,RUNNING,2/2,\n');
    expect(errorOf(daemon, 'stack down shop')).toContain('keeps data in /state');

    const ids = (): string => ok(daemon, 'list -f csv -c n,volatile.uuid');
    const before = ids();
    for (const tag of [1, 2]) {
      writeFileSync(file, readFileSync(file, 'utf8').replace('app:1', `app:${tag}`));
      apply();
      expect([ids(), rowsOf('db')]).toEqual([before, 'named\nunnamed\n']);
      expect(ok(daemon, 'exec db -- /bin/busybox cat /version')).toBe(`image ${tag}\n`);
    }
    expect(ok(daemon, 'storage volume get default shop_data snapshots.schedule')).toBe('@daily\n');
    await until(() => errorOf(daemon, 'exec web -- /bin/busybox wget -qO- http://db/rows') === '', 20_000, 'web to reach db by its name');

    ok(daemon, 'stack down shop');
    apply();
    expect(rowsOf('shop-db')).toBe('named\nunnamed\n');
  });
});

test.each(versionsWith('killed-change'))('a copy during which version %s was killed is undone, and its name is free', async (version) => {
  const facts = unpack(version, 'killed-change');
  const daemon = TestDaemon.at(join(PLACE, 'server'));
  const JOURNAL = 'SELECT name FROM volume_intents';
  const local = new DatabaseSync(join(daemon.dir, 'database/local.db'), { readOnly: true });
  expect(local.prepare(JOURNAL).all()).toMatchObject([{ name: 'half' }]);
  local.close();
  const staging = join(daemon.dir, 'storage-pools/default/.staging');
  const halves = (): string[] => readdirSync(staging).filter((name) => name.startsWith('volume-'));
  expect(halves()).toHaveLength(1);
  try {
    await daemon.launch();
    await until(() => select(daemon, 'local', JOURNAL).length + halves().length === 0, 20_000, 'the recovery');
    expectFacts(daemon, facts);
    ok(daemon, 'copy web half');
    expect(ok(daemon, 'file pull half/root/note -')).toBe('kept through a crash\n');
  } finally {
    await daemon.discard();
  }
});

describe.each(versionsWith('killed-update'))('the update of a stack during which version %s was killed', (version) => {
  let daemon: TestDaemon;
  beforeEach(() => {
    unpack(version, 'killed-update');
    lendPrograms();
    daemon = TestDaemon.at(join(PLACE, 'server'));
  });
  afterEach(() => daemon.dispose());

  /** The time of the rollback point decides what the recovery does. */
  async function recoverAfter(minutes: number): Promise<void> {
    const createdAt = new Date(Date.now() - minutes * 60_000).toISOString();
    const patch = `UPDATE applied_sets SET checkpoints = json_set(checkpoints, '$.open.createdAt', '${createdAt}') || '';`;
    writeFileSync(join(daemon.dir, 'database/patch.global.sql'), patch);
    await daemon.launch();
    await until(() => select(daemon, 'global', 'SELECT id FROM workflows').length === 0, 60_000, 'the recovery');
  }

  function expectFormerService(): void {
    expect(ok(daemon, 'stack list -f csv')).toMatch(/^shop,RUNNING,/);
    expect(ok(daemon, 'exec shop-db -- /bin/busybox cat /version /data/note')).toBe('image 1\nbefore the update\n');
  }

  test('is rolled back if the server returns at once', async () => {
    await recoverAfter(0);
    expectFormerService();
  });

  test('keeps the newer data after a long outage, until the stack is rolled back by hand', async () => {
    await recoverAfter(60);
    expect(ok(daemon, 'stack list -f csv')).toMatch(/^shop,INTERRUPTED,/);
    expect(ok(daemon, 'storage volume file pull default shop_tables/note -')).toBe('during the update\n');
    ok(daemon, 'stack rollback shop --yes');
    expectFormerService();
  });
});

describe.each(versionsWith('policies'))('the policies and histories of version %s', (version) => {
  let daemon: TestDaemon;
  let facts: Facts;
  beforeEach(async () => {
    facts = unpack(version, 'policies');
    lendPrograms();
    daemon = TestDaemon.at(join(PLACE, 'server'));
    await launchLater(daemon);
  });
  afterEach(() => daemon.dispose());

  /** @returns The head and the body of the response. */
  function visit(host: string, path: string, ...flags: string[]): string {
    const options = ['--silent', '--include', '--insecure', '--noproxy', '*', '--resolve', `${host}:443:127.0.0.1`, ...flags];
    return spawnSync('curl', [...options, `https://${host}${path}`], { encoding: 'utf8' }).stdout;
  }

  test('the reasons of stops are known, the services inherit the policy of their stack, and the routes keep their options', async () => {
    expectFacts(daemon, facts);
    const ends = ok(daemon, 'query /1.0/x-instance-ends/site-job');
    for (const part of ['"exited"', '"exit_status": 3', 'no luck']) expect(ends).toContain(part);
    expect(ok(daemon, 'query /1.0/x-instance-ends/site-front')).toContain('"requested"');

    expect(ok(daemon, 'config get site-job backups.keep --expanded')).toBe('7d,4w\n');
    ok(daemon, 'stack set site backups.keep=3d');
    expect(ok(daemon, 'config get site-job backups.keep --expanded')).toBe('3d\n');

    ok(daemon, 'start site-front');
    await until(() => visit('docs.localhost', '/manual/version').endsWith('image 1\n'), 30_000, 'the route below a path');
    expect(visit('docs.localhost', '/manual/version')).toMatch(/^x-release: kept/im);
    expect(visit('locked.localhost', '/version')).toMatch(/^HTTP\S+ 401/);
    expect(visit('locked.localhost', '/version', '--user', 'ann:released')).toContain('image 1\n');
    expect(visit('office.localhost', '/version')).toMatch(/^HTTP\S+ 403/);
    expect(visit('www.localhost', '/version')).toMatch(/^location: https:\/\/locked\.localhost\/version/im);
  });

  test('the colleague logs in again, sees only the shared project, and is held to its quota', () => {
    const asAnn = (line: string): CommandResult =>
      daemon.incus(line.split(' '), { client: 'ours', env: { INCUS_CONF: join(PLACE, 'ann') } });
    expect(asAnn(`remote add office ${ok(daemon, 'auth client-token user/ann --quiet').trim()}`)).toMatchObject({ status: 0 });
    expect(asAnn('project list office: -f csv -c n').stdout).toMatch(/^team.*\n$/);
    expect(asAnn('init --empty office:first').stderr).toContain('does not enforce sizes');
    ok(daemon, 'project unset team limits.disk');
    expect(asAnn('init --empty office:first')).toMatchObject({ status: 0 });
    expect(asAnn('init --empty office:second').stderr).toMatch(/maximum number of instances/i);
    ok(daemon, 'delete first --project team');

    ok(daemon, 'project unshare team ann');
    expect(asAnn('list office:')).toMatchObject({ status: 1 });
    ok(daemon, 'project delete team');
  });
});

describe.each(versionsWith('memory'))('the container that version %s saved', (version) => {
  const volume = join(PLACE, 'server/storage-pools/default/containers/saved');
  /** Its program creates this when it boots. */
  const hasBooted = (): boolean => existsSync(join(volume, 'rootfs/booted'));
  const host = execFileSync(join(ARCHIVES, 'host.sh'), { encoding: 'utf8' });
  const canResume = hasCriu() && host === readFileSync(join(ARCHIVES, version, 'memory-host.txt'), 'utf8');
  let daemon: TestDaemon;
  let facts: Facts;
  beforeEach(async () => {
    facts = unpack(version, 'memory');
    daemon = TestDaemon.at(join(PLACE, 'server'));
    await daemon.launch();
  });
  afterEach(() => daemon.dispose());

  test('has a state whose seal is valid, and boots without it', async () => {
    expectFacts(daemon, facts);
    const [key] = select(daemon, 'global', 'SELECT secret FROM state_keys');
    expect(await new StateDirectory(join(volume, 'state'), Buffer.from(String(key), 'hex')).open()).toMatchObject({ version: 1 });
    ok(daemon, 'start saved --stateless');
    await until(hasBooted, 10_000, 'the boot');
  });

  testIf(canResume, 'needs CRIU, and the CPU registers and cgroups of the host that saved it')('resumes', () => {
    ok(daemon, 'start saved');
    expect(ok(daemon, 'list saved -f csv -c s')).toBe('RUNNING\n');
    expect([hasBooted(), existsSync(join(volume, 'state'))]).toEqual([false, false]);
  });
});
