import { rmSync } from 'node:fs';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { RELEASE } from '@incus/api/server/release.js';
import { migrations } from '@incus/db/migrations/all.js';
import type { Load } from '../fixtures/upgrade/load.js';
import { MEMBERS, UpgradedCluster } from '../fixtures/upgrade/upgraded-cluster.js';
import { makeSuccessor } from '../fixtures/upgrade/versions.js';
import { ROOT } from '../harness/root.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(300_000);

/** One cluster goes from this version to a successor: each test begins where the last one ended. */
let fleet: UpgradedCluster;
let successor: string;
let load: Load | undefined;

const SCHEMA = migrations.length;

beforeAll(async () => {
  successor = makeSuccessor();
  fleet = await UpgradedCluster.start(ROOT);
  // From now on the sockets stay open, as under systemd.
  for (const at of MEMBERS) await fleet.install(at, ROOT);
  await fleet.ok(1, 'config set cluster.upgrade_finalize=manual');
});

afterEach(() => load?.stop());

afterAll(async () => {
  await fleet.dispose();
  rmSync(successor, { recursive: true, force: true });
});

async function expectNoFailure(): Promise<void> {
  expect((await load?.collect())?.failures).toEqual([]);
}

test('a rolling upgrade stops at a member whose command fails, resumes, and fails no request', async () => {
  const plan = [...(await fleet.ok(1, 'cluster upgrade --dry-run')).matchAll(/^Would upgrade member "m(\d)"/gm)].map(([, at]) =>
    Number(at),
  );
  const leader = (await fleet.state(1)).members.find(({ is_leader }) => is_leader)?.name;
  expect([plan.toSorted((a, b) => a - b), `m${plan[2]}`]).toEqual([MEMBERS, leader]);

  load = fleet.load();
  const second = plan[1] ?? 0;
  fleet.breakCommand(second, 'no space left');
  const stopped = await fleet.refused(1, 'cluster upgrade --settle 1', successor);
  expect(stopped).toContain(`The upgrade stopped at member "m${second}": its command failed:\nno space left`);
  expect(stopped).toContain(`To go back, install version ${RELEASE} again`);

  fleet.breakCommand(second, undefined);
  const resumed = await fleet.ok(1, 'cluster upgrade --settle 1', successor);
  expect(resumed.match(/^Upgraded member/gm)).toHaveLength(2);
  expect(resumed).toContain('To finish, run "incus cluster upgrade --finalize"');
  await expectNoFailure();
});

test('going back before the step fails no request, and the step is taken by itself when the last member is upgraded', async () => {
  load = fleet.load();
  await fleet.install(3, ROOT);
  await fleet.untilDeclared(SCHEMA + 1, SCHEMA + 1, SCHEMA);
  await fleet.ok(1, 'config unset cluster.upgrade_finalize');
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
  await fleet.ok(3, 'exec upgraded1 -- touch /go');
  expect(await exec).toMatchObject({ status: 0, stdout: 'whole\n' });
  await installed;
  expect(await fleet.ok(1, 'list -f csv -c p')).toBe(`${fleet.inits.join('\n')}\n`);
});

test('after the step the older version refuses to start, and says why', async () => {
  const member = fleet.cluster.member(2);
  await member.stop();
  member.installation = ROOT;
  member.spawn();
  await until(() => !member.isRunning, 5_000, 'the old version to end');
  expect(member.output).toMatch(/The database has schema version \d+, this program knows \d+: start a newer version\n$/);
});
