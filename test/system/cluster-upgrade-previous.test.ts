import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { RELEASE } from '@incus/api/server/release.js';
import { migrations } from '@incus/db/migrations/all.js';
import { MEMBERS, UpgradedCluster } from '../fixtures/upgrade/upgraded-cluster.js';
import { released } from '../fixtures/upgrade/versions.js';
import { ROOT } from '../harness/root.js';

jest.setTimeout(300_000);

/** One cluster goes from the previous release to this version: each test begins where the last one ended. */
const PREVIOUS = '0.2.0';
const dir = mkdtempSync(join(tmpdir(), 'incus-ts-previous-'));
let fleet: UpgradedCluster;
let previous: string;

beforeAll(async () => {
  previous = released(PREVIOUS);
  fleet = await UpgradedCluster.start(previous);
  // From now on the sockets stay open, as under systemd.
  for (const at of MEMBERS) await fleet.install(at, previous);
});

afterAll(async () => {
  await fleet?.dispose();
  rmSync(dir, { recursive: true });
});

async function ok(at: number, line: string): Promise<string> {
  const { status, stdout, stderr } = await fleet.incus(at, line.split(' '), ROOT);
  if (status !== 0) throw new Error(`incus ${line}: ${stderr}`);
  return stdout;
}

/** Expects that no request to any member fails during `work`. */
async function withoutFailure<T>(work: () => Promise<T>): Promise<T> {
  const load = fleet.load();
  try {
    expect((await load.collect()).failures).toEqual([]);
    const result = await work();
    expect((await load.collect()).failures).toEqual([]);
    return result;
  } finally {
    await load.stop();
  }
}

test('a member is upgraded and goes back without a failed request, and the previous release reads what it wrote', async () => {
  await withoutFailure(() => fleet.install(1, ROOT));
  expect(await ok(2, 'cluster list -f csv -c nv')).toBe(`m1,${RELEASE}\nm2,${PREVIOUS}\nm3,${PREVIOUS}\n`);
  writeFileSync(join(dir, 'note'), 'written by the newer version\n');
  await ok(1, `file push ${dir}/note upgraded1/note`);
  await ok(1, `backup repository create offsite ${dir}/backups --password-file ${dir}/note`);
  await ok(1, 'backup create offsite upgraded1');
  await ok(1, 'storage bucket create default photos');

  await withoutFailure(() => fleet.install(1, previous));
  expect(await ok(1, 'backup file pull offsite upgraded1 /note -')).toBe('written by the newer version\n');
  await ok(1, `storage bucket export default photos ${dir}/photos.tar.gz`);
  expect(await ok(1, 'query /1.0/x-operations?limit=1000')).toContain('Backing up instance to repository');
});

test('"incus cluster upgrade" upgrades all members and takes the schema step without a failed request or a restarted container', async () => {
  const said = await withoutFailure(() => ok(1, 'cluster upgrade --settle 1'));
  expect(said.match(/^Upgraded member/gm)).toHaveLength(MEMBERS.length);
  expect(said).toContain(`The cluster runs version ${RELEASE}`);
  expect((await fleet.state(2)).schema).toBe(migrations.length);
  expect(await ok(1, 'list -f csv -c p')).toBe(`${fleet.inits.join('\n')}\n`);
});
