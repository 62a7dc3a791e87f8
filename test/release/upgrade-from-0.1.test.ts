import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { RELEASE } from '@incus/api/server/release.js';
import { migrations } from '@incus/db/migrations/all.js';
import type { Load } from '../fixtures/upgrade/load.js';
import { UpgradedCluster } from '../fixtures/upgrade/upgraded-cluster.js';
import { released } from '../fixtures/upgrade/versions.js';
import { ROOT } from '../harness/root.js';

jest.setTimeout(300_000);

/** One cluster goes from release 0.1.0 to this version: each test begins where the last one ended. */
let fleet: UpgradedCluster;
let old: string;
let load: Load | undefined;

const SCHEMA = migrations.length;

beforeAll(async () => {
  old = released('0.1.0');
  fleet = await UpgradedCluster.start(old);
});

afterEach(() => load?.stop());

afterAll(() => fleet.dispose());

async function expectNoFailure(): Promise<void> {
  expect((await load?.collect())?.failures).toEqual([]);
}

/** Members of release 0.1.0 refuse requests while they stop, and hold none for others. */
async function installBesideOld(at: number, installation: string): Promise<void> {
  await fleet.install(at, installation, { adoptsHttps: installation !== old });
  await load?.collect();
  await expectNoFailure();
}

test('this version serves beside release 0.1.0, refuses what that lacks, and can go back', async () => {
  await fleet.ok(1, 'config set user.cluster.upgrade_finalize=manual');
  load = fleet.load();
  await installBesideOld(1, ROOT);
  expect(await fleet.ok(1, 'cluster list -f csv -c nv')).toBe(`m1,${RELEASE}\nm2,0.1.0\nm3,0.1.0\n`);
  expect(JSON.parse(await fleet.ok(1, 'query /1.0/x-instances?name=upgraded2'))).toMatchObject([{ location: 'm2', status: 'Running' }]);
  expect(JSON.parse(await fleet.ok(1, 'query /1.0/x-instance-glances?name=upgraded2'))).toMatchObject([{ name: 'upgraded2' }]);
  expect(JSON.parse(await fleet.ok(1, 'query /1.0/x-usage/instances/upgraded2'))).toMatchObject({ step: 10 });
  expect(await fleet.refused(1, 'project set default restricted.images.servers=example.com')).toContain(
    'members "m2", "m3" run an older one',
  );
  expect(await fleet.ok(1, 'query /1.0')).not.toContain('direct_backup');
  expect(await fleet.refused(1, 'cluster upgrade')).toContain('member "m2" runs 0.1.0, which has no upgrade command');
  expect(await fleet.refused(1, 'cluster upgrade --finalize')).toContain('members "m2", "m3" must be upgraded first');
  await installBesideOld(2, ROOT);
  await installBesideOld(1, old);
  await fleet.untilDeclared(18, SCHEMA, 18);
});

test('the step from release 0.1.0 waits for the operator, and fails no request', async () => {
  for (const at of [1, 3]) await fleet.install(at, ROOT);
  await fleet.untilDeclared(SCHEMA, SCHEMA, SCHEMA);
  load = fleet.load();
  expect(await fleet.ok(3, 'cluster upgrade')).toContain('can still go back to 0.1.0');
  expect(await fleet.refused(3, 'config set cluster.upgrade_finalize=manual')).toContain('Run "incus cluster upgrade --finalize" first');
  expect(await fleet.ok(3, 'cluster upgrade --finalize')).toBe(`The cluster runs version ${RELEASE}\n`);
  await fleet.ok(3, 'config set cluster.upgrade_finalize=manual user.cluster.upgrade_finalize=');
  expect(await fleet.ok(2, 'version')).toContain(`Incus in TypeScript: client ${RELEASE}, server ${RELEASE}`);
  expect(await fleet.ok(2, 'query /1.0/metrics --raw')).toContain(`incus_build_info{version="${RELEASE}"} 1`);
  await expectNoFailure();
  expect(await fleet.ok(1, 'list -f csv -c p')).toBe(`${fleet.inits.join('\n')}\n`);
});
