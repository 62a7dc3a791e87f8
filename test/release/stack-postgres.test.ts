/** PostgreSQL in `./data`, captured under pgbench, is consistent after a rollback, a restore and a failover. */
import { spawn } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { whyNoBtrfs } from '../fixtures/btrfs.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { killDnsmasqs } from '../fixtures/mesh-pair.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { otherThan, ReplicatedPair, type Server } from '../fixtures/replicated-pair.js';
import { describeUnless } from '../fixtures/skip.js';
import { hasStackServers, layerOf, POSTGRES } from '../fixtures/stack-servers.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

jest.setTimeout(600_000);

const SERVE = `#!/bin/sh
[ -d /data/db ] || { initdb -D /data/db -U app -A trust && echo "host all all all trust" >>/data/db/pg_hba.conf; }
exec postgres -D /data/db -h '*' -k /tmp
`;
const LOAD = '#!/bin/sh\nwhile sleep 1; do pgbench -h db -n -c 2 -R 100 -T 3600; done\n';
const BALANCED = `SELECT sum(delta) = ALL (ARRAY[(SELECT sum(abalance) FROM pgbench_accounts), (SELECT sum(tbalance) FROM pgbench_tellers),
  (SELECT sum(bbalance) FROM pgbench_branches)]) FROM pgbench_history`;

let registry: OciRegistry;
let top: string;
const cleanups: (() => unknown)[] = [];

const ok = (daemon: TestDaemon, line: string): string => daemon.ok(line.split(' '), { client: 'ours', timeoutMs: 400_000 }).trim();
const sql = (daemon: TestDaemon, query: string): string => daemon.ok(['exec', 'bank-db', '--', 'psql', '-Atc', query]).trim();

function publishImage(): void {
  const programs = ['postgres', 'initdb', 'pg_isready', 'psql', 'pgbench', 'pg_amcheck'].map((name) => `${POSTGRES}/bin/${name}`);
  const modules = ['plpgsql', 'dict_snowball', 'amcheck'].map((name) => `${POSTGRES}/lib/${name}.so`);
  const Env = [`PATH=/bin:/${POSTGRES}/bin`, 'PGHOST=127.0.0.1', 'PGUSER=app', 'PGDATABASE=postgres', 'TZ=Etc/UTC'];
  registry.publish('postgres', '15', {
    layers: [layerOf([...programs, ...modules], ['usr/share/postgresql/15', 'usr/share/zoneinfo/Etc'])],
    files: { 'bin/serve': SERVE, 'bin/load': LOAD },
    config: { Env, User: 'web', Cmd: ['serve'], StopSignal: 'SIGINT' },
  });
}

/** A release changes only the client, so the database runs during the checkpoint. */
function apply(daemon: TestDaemon, release: string): void {
  const common = { image: `${new URL(registry.url).host}/postgres:15`, restart: 'always' };
  const db = { ...common, volumes: ['./data:/data'], healthcheck: { test: 'pg_isready', interval: '2s', start_period: '120s' } };
  const load = { ...common, command: 'load', stop_signal: 'SIGKILL', depends_on: { db: { condition: 'service_healthy' } } };
  writeFileSync(join(top, 'bank/compose.yaml'), JSON.stringify({ services: { db, load: { ...load, environment: { release } } } }));
  ok(daemon, `apply -f ${top}/bank`);
}

/** @returns A query that counts the transactions so far, and its result */
async function deploy(daemon: TestDaemon): Promise<{ query: string; count: string }> {
  mkdirSync(join(top, 'bank/data'), { recursive: true });
  chmodSync(join(top, 'bank/data'), 0o777);
  apply(daemon, '1');
  ok(daemon, 'exec bank-db -- pgbench -i -q');
  await until(() => Number(sql(daemon, 'SELECT count(*) FROM pgbench_history')) > 300, 30_000, 'transactions', SLOW_POLL_MS);
  const query = `SELECT count(*) FROM pgbench_history WHERE mtime <= '${sql(daemon, 'SELECT max(mtime) FROM pgbench_history')}'`;
  return { query, count: sql(daemon, query) };
}

async function expectConsistent(daemon: TestDaemon, { query, count }: { query: string; count: string }): Promise<void> {
  await until(() => daemon.incus(['exec', 'bank-db', '--', 'pg_isready']).status === 0, 30_000, 'the database', SLOW_POLL_MS);
  expect(sql(daemon, BALANCED)).toBe('t');
  expect(Number(sql(daemon, query))).toBeGreaterThanOrEqual(Number(count));
  expect(ok(daemon, 'exec bank-db -- pg_amcheck --install-missing --heapallindexed')).toBe('');
}

async function onNewServer<T>(pool: readonly string[], work: (daemon: TestDaemon) => Promise<T>): Promise<T> {
  const daemon = await TestDaemon.start({ name: 'postgres', environment: registry.environment });
  try {
    ok(daemon, `storage create pool ${pool.join(' ')}`);
    ok(daemon, 'profile device add default root disk path=/ pool=pool');
    ok(daemon, `backup repository create offsite ${top}/repository --password-file ${top}/password`);
    return await work(daemon);
  } finally {
    await daemon.dispose();
  }
}

/** Each member has a loopback interface of its own, so the registry is relayed. */
async function startPair(): Promise<ReplicatedPair> {
  const pair = await ReplicatedPair.start(registry.environment, { hasNetworks: true });
  const socket = join(top, 'registry.socket');
  const relays = [
    ['socat', `UNIX-LISTEN:${socket},fork`, `TCP:127.0.0.1:${registry.port}`],
    ...[0, 1].map((at) => [...pair.lan.on(at), 'socat', `TCP-LISTEN:${registry.port},bind=127.0.0.1,fork`, `UNIX:${socket}`]),
  ].map(([program = '', ...args]) => spawn(program, args, { stdio: 'ignore' }));
  cleanups.push(async () => {
    for (const relay of relays) relay.kill();
    for (const server of [pair.member('m1'), pair.member('m2')]) {
      await server.crash();
      killDnsmasqs(server);
    }
    await pair.dispose();
  });
  return pair;
}

beforeEach(async () => {
  top = mkdtempSync('/tmp/incus-ts-bank-');
  chmodSync(top, 0o711);
  writeFileSync(join(top, 'password'), 'secret');
  registry = await OciRegistry.start();
  publishImage();
});

afterEach(async () => {
  for (const cleanup of cleanups.splice(0)) await cleanup();
  await registry.stop();
  rmSync(top, { recursive: true });
});

for (const { driver, keys, obstacle } of [
  { driver: 'dir', keys: [], obstacle: undefined },
  { driver: 'btrfs', keys: ['size=2GiB'], obstacle: whyNoBtrfs() },
])
  describeUnless(hasStackServers() ? obstacle : "needs Debian's PostgreSQL")(`on ${driver}`, () => {
    test('rollback', () =>
      onNewServer([driver, ...keys], async (server) => {
        const before = await deploy(server);
        apply(server, '2');
        sql(server, 'UPDATE pgbench_branches SET bbalance = bbalance + 1');
        expect(sql(server, BALANCED)).toBe('f');
        ok(server, 'stack rollback bank --yes');
        await expectConsistent(server, before);
      }));

    test('restore', async () => {
      const before = await onNewServer([driver, ...keys], async (server) => {
        const deployed = await deploy(server);
        ok(server, 'backup create offsite --stack bank');
        return deployed;
      });
      rmSync(join(top, 'bank'), { recursive: true });
      await onNewServer([driver, ...keys], async (empty) => {
        ok(empty, 'backup restore offsite --stack bank --start');
        await expectConsistent(empty, before);
      });
    });

    test('failover', async () => {
      const pair = await startPair();
      pair.createPool('pool', driver, ...keys);
      pair.ok('profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=pool');
      const before = await deploy(pair.member('m1'));
      const home = pair.ok('list', 'bank-db', '-f', 'csv', '-c', 'L') as Server;
      pair.ok('profile', 'set', 'default', 'replication.members=m1,m2');
      await pair.enableHealing(15);
      for (const name of ['bank-db', 'bank-load']) await pair.untilCurrent(name);
      await pair.lose(home, 'power loss');
      await pair.untilRunsOn(otherThan(home), 'bank-load');
      await expectConsistent(pair.member(otherThan(home)), before);
    });
  });
