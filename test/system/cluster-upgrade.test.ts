import { rmSync } from 'node:fs';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { RELEASE } from '@incus/api/server/release.js';
import { migrations } from '@incus/db/migrations/all.js';
import type { Load } from '../fixtures/upgrade/load.js';
import { MEMBERS, UpgradedCluster } from '../fixtures/upgrade/upgraded-cluster.js';
import { makeSuccessor, released } from '../fixtures/upgrade/versions.js';
import { ROOT } from '../harness/root.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(300_000);

/** One cluster goes from release 0.1.0 to this version, and on to a successor: each test begins where the last one ended. */
let fleet: UpgradedCluster;
let old: string;
let successor: string;
let load: Load | undefined;

const SCHEMA = migrations.length;

beforeAll(async () => {
  old = released('0.1.0');
  successor = makeSuccessor();
  fleet = await UpgradedCluster.start(old);
});

afterEach(() => load?.stop());

afterAll(async () => {
  await fleet.dispose();
  rmSync(successor, { recursive: true, force: true });
});

async function ok(at: number, line: string, installation?: string): Promise<string> {
  const { status, stdout, stderr } = await fleet.incus(at, line.split(' '), installation);
  if (status !== 0) throw new Error(`incus ${line}: ${stderr}`);
  return stdout;
}

async function refused(at: number, line: string, installation?: string): Promise<string> {
  const { status, stderr } = await fleet.incus(at, line.split(' '), installation);
  expect(status).toBe(1);
  return stderr;
}

async function expectNoFailure(): Promise<void> {
  expect((await load?.collect())?.failures).toEqual([]);
}

/** Members of release 0.1.0 refuse requests while they stop, and hold none for others. */
async function installBesideOld(at: number, installation: string): Promise<void> {
  await fleet.install(at, installation, { adoptsHttps: installation !== old });
  await load?.collect();
  await expectNoFailure();
}

const untilDeclared = (...schemas: number[]): Promise<void> =>
  until(async () => String((await fleet.state(2)).members.map(({ schema }) => schema)) === String(schemas), 20_000, 'the declarations');

test('this version serves beside release 0.1.0, refuses what that lacks, and can go back', async () => {
  await ok(1, 'config set user.cluster.upgrade_finalize=manual');
  load = fleet.load();
  await installBesideOld(1, ROOT);
  expect(await ok(1, 'cluster list -f csv -c nv')).toBe(`m1,${RELEASE}\nm2,0.1.0\nm3,0.1.0\n`);
  expect(JSON.parse(await ok(1, 'query /1.0/x-instances?name=upgraded2'))).toMatchObject([{ location: 'm2', status: 'Running' }]);
  expect(JSON.parse(await ok(1, 'query /1.0/x-instance-glances?name=upgraded2'))).toMatchObject([{ name: 'upgraded2' }]);
  expect(JSON.parse(await ok(1, 'query /1.0/x-usage/instances/upgraded2'))).toMatchObject({ step: 10 });
  expect(await refused(1, 'project set default restricted.images.servers=example.com')).toContain('members "m2", "m3" run an older one');
  expect(await ok(1, 'query /1.0')).not.toContain('direct_backup');
  expect(await refused(1, 'cluster upgrade')).toContain('member "m2" runs 0.1.0, which has no upgrade command');
  expect(await refused(1, 'cluster upgrade --finalize')).toContain('members "m2", "m3" must be upgraded first');
  await installBesideOld(2, ROOT);
  await installBesideOld(1, old);
  await untilDeclared(18, SCHEMA, 18);
});

test('the step from release 0.1.0 waits for the operator, and fails no request', async () => {
  for (const at of [1, 3]) await fleet.install(at, ROOT);
  await untilDeclared(SCHEMA, SCHEMA, SCHEMA);
  load = fleet.load();
  expect(await ok(3, 'cluster upgrade')).toContain('can still go back to 0.1.0');
  expect(await refused(3, 'config set cluster.upgrade_finalize=manual')).toContain('Run "incus cluster upgrade --finalize" first');
  expect(await ok(3, 'cluster upgrade --finalize')).toBe(`The cluster runs version ${RELEASE}\n`);
  await ok(3, 'config set cluster.upgrade_finalize=manual user.cluster.upgrade_finalize=');
  expect(await ok(2, 'version')).toContain(`Incus in TypeScript: client ${RELEASE}, server ${RELEASE}`);
  expect(await ok(2, 'query /1.0/metrics --raw')).toContain(`incus_build_info{version="${RELEASE}"} 1`);
  await expectNoFailure();
});

test('a rolling upgrade stops at a member whose command fails, resumes, and fails no request', async () => {
  const plan = [...(await ok(1, 'cluster upgrade --dry-run')).matchAll(/^Would upgrade member "m(\d)"/gm)].map(([, at]) => Number(at));
  const leader = (await fleet.state(1)).members.find(({ is_leader }) => is_leader)?.name;
  expect([plan.toSorted((a, b) => a - b), `m${plan[2]}`]).toEqual([MEMBERS, leader]);

  load = fleet.load();
  const second = plan[1] ?? 0;
  fleet.breakCommand(second, 'no space left');
  const stopped = await refused(1, 'cluster upgrade --settle 1', successor);
  expect(stopped).toContain(`The upgrade stopped at member "m${second}": its command failed:\nno space left`);
  expect(stopped).toContain(`To go back, install version ${RELEASE} again`);

  fleet.breakCommand(second, undefined);
  const resumed = await ok(1, 'cluster upgrade --settle 1', successor);
  expect(resumed.match(/^Upgraded member/gm)).toHaveLength(2);
  expect(resumed).toContain('To finish, run "incus cluster upgrade --finalize"');
  await expectNoFailure();
});

test('going back before the step fails no request, and the step is taken by itself when the last member is upgraded', async () => {
  load = fleet.load();
  await fleet.install(3, ROOT);
  await untilDeclared(SCHEMA + 1, SCHEMA + 1, SCHEMA);
  await ok(1, 'config unset cluster.upgrade_finalize');
  expect((await fleet.state(1)).schema).toBe(SCHEMA);
  await fleet.install(3, successor);
  await until(async () => (await fleet.state(1)).schema === SCHEMA + 1, 20_000, 'the step');
  await expectNoFailure();
});

test('a restart waits for an exec that runs on the member, and no container was restarted', async () => {
  const exec = fleet.incus(2, ['exec', 'upgraded1', '--', 'sh', '-c', 'touch /begun; until [ -e /go ]; do sleep 0.1; done; echo whole']);
  await until(async () => (await fleet.incus(2, ['exec', 'upgraded1', '--', 'ls', '/begun'])).status === 0, 10_000, 'the exec to begin');
  const installed = fleet.install(1, successor);
  await until(async () => (await fleet.members(2)).some(({ message }) => /about to stop/.test(message)), 10_000, 'the drain');
  await ok(3, 'exec upgraded1 -- touch /go');
  expect(await exec).toMatchObject({ status: 0, stdout: 'whole\n' });
  await installed;
  expect(await ok(1, 'list -f csv -c p')).toBe(`${fleet.inits.join('\n')}\n`);
});

test('after the step the older version refuses to start, and says why', async () => {
  const member = fleet.cluster.member(2);
  await member.stop();
  member.installation = ROOT;
  member.spawn();
  await until(() => !member.isRunning, 5_000, 'the old version to end');
  expect(member.output).toMatch(/The database has schema version \d+, this program knows \d+: start a newer version\n$/);
});
