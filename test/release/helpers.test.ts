/** Generated from the declarations of the helpers. The server begins on the previous release. Each test builds on the last. */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { InstanceOutput } from '@incus/api/instances/instance-output.js';
import { HELPER_KINDS, type HelperKindName, SIDECAR } from '@incus/drivers/host/helpers/helper-kinds.js';
import { isRunning, type ProcessIdentity, signalProcess } from '@incus/drivers/host/kernel/detached.js';
import { HelperSite, INGRESS_ADDRESS, OBSTACLES } from '../fixtures/helper-site.js';
import { RouteClient } from '../fixtures/routed-app.js';
import { testUnless } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';
import { previousRelease } from '../fixtures/upgrade/versions.js';
import { ROOT } from '../harness/root.js';

jest.setTimeout(240_000);
const PATIENCE_MS = 6_000;
const KINDS = Object.keys(HELPER_KINDS) as HelperKindName[];
const PRESENT = KINDS.filter((kind) => OBSTACLES[kind] === undefined);
let site: HelperSite;

const instanceOf = (kind: HelperKindName): string => (HELPER_KINDS[kind].owner === 'VM' ? 'vm' : 'app');
const restartFinding = (name: string): string =>
  site.findings('restart').find(({ entity_url }) => entity_url.endsWith(name))?.message ?? '';
/** An old worker may have ended since it was listed. */
const isOld = ({ pid }: ProcessIdentity): boolean =>
  spawnSync('readlink', [`/proc/${pid}/exe`], { encoding: 'utf8' }).stdout.includes('(deleted)');
const untilHaproxyIsNew = (timeoutMs: number): Promise<void> =>
  until(() => ![...site.processesOf('ingress'), ...site.processesOf('egress')].some(isOld), timeoutMs, 'the new HAProxy', 500);

async function kill(processes: readonly ProcessIdentity[]): Promise<void> {
  for (const process of processes) signalProcess(process, 'SIGKILL');
  await until(() => !processes.some(isRunning), PATIENCE_MS, 'the end of the helper');
}

beforeAll(async () => {
  site = await HelperSite.start(previousRelease());
  site.populate();
  for (const kind of PRESENT) await site.untilServes(kind);
});
afterAll(() => site.dispose());

test('an upgrade replaces the helpers for which that interrupts nothing, and health names the instances of the others', async () => {
  const outliving = PRESENT.filter((kind) => HELPER_KINDS[kind].owner !== 'daemon');
  const before = new Map(outliving.map((kind) => [kind, site.processesOf(kind)]));
  const ours = outliving.filter((kind) => HELPER_KINDS[kind].command.startsWith(SIDECAR));
  const replaced = outliving.filter((kind) => ours.includes(kind) && HELPER_KINDS[kind].restart === 'always');
  const times = (): unknown => (JSON.parse(site.incus('query /1.0/instances/app/x-output?times=true')) as InstanceOutput).times;
  const timesBefore = times();
  const { sent, failures } = await new RouteClient(INGRESS_ADDRESS).underLoad('app.lan', async () => {
    await site.daemon.stop();
    site.upgradeHaproxy();
    site.daemon.installation = ROOT;
    site.daemon.spawn();
    await untilHaproxyIsNew(4 * PATIENCE_MS);
  });
  expect([sent > 0, failures]).toEqual([true, []]);
  await site.daemon.becomeReady();
  await until(() => !replaced.some((kind) => before.get(kind)?.some(isRunning)), PATIENCE_MS, 'the replacements');
  expect(times()).toEqual(timesBefore);
  for (const kind of PRESENT) await site.untilServes(kind);
  expect(outliving.filter((kind) => !before.get(kind)?.some(isRunning))).toEqual(replaced);
  for (const kind of outliving.filter((one) => ['container', 'VM'].includes(HELPER_KINDS[one].owner))) {
    const isNamed = restartFinding(instanceOf(kind)).includes(`(${HELPER_KINDS[kind].command})`);
    expect([kind, isNamed]).toEqual([kind, ours.includes(kind) && !replaced.includes(kind)]);
  }
  expect([restartFinding('box'), site.findings('helper')]).toEqual(['', []]);
});

const ON_VERSION_2 = /^\d+:memory:/m.test(readFileSync('/proc/self/cgroup', 'utf8'))
  ? undefined
  : 'this host has cgroup v2, which guest/helpers tests';

testUnless(ON_VERSION_2)("a container's helpers are in its cgroups", async () => {
  const kinds = PRESENT.filter((kind) => HELPER_KINDS[kind].owner === 'container' && kind !== 'lxcfs');
  const isCharged = ({ pid }: ProcessIdentity): boolean =>
    /^\d+:memory:\/(.*\/)?lxc\.payload\.app/m.test(readFileSync(`/proc/${pid}/cgroup`, 'utf8'));
  for (const kind of kinds) await until(() => site.processesOf(kind).every(isCharged), PATIENCE_MS, `the cgroup of ${kind}`);
});

describe.each([
  ['after the upgrade', false],
  ['while the daemon is down', true],
  ['while the daemon runs', false],
])('killed %s', (_when, isDaemonDown) => {
  for (const kind of KINDS) {
    const { owner, restart, serves, command } = HELPER_KINDS[kind];
    // Without the kernel's vsock it is a device of QEMU.
    const isLost = restart === 'never' || (kind === 'vsock' && !existsSync('/dev/vhost-vsock'));
    testUnless(OBSTACLES[kind])(`${kind} ${isLost ? 'is reported as lost' : 'serves again'}`, async () => {
      await until(() => site.processesOf(kind).length > 0, PATIENCE_MS, `a process of kind ${kind}`);
      const processes = site.processesOf(kind);
      if (isDaemonDown) await site.daemon.crash();
      if (owner !== 'daemon') expect(processes.some(isRunning)).toBe(true);
      await kill(processes);
      if (isDaemonDown) await site.daemon.launch();
      const lost = new RegExp(`has lost the process for ${serves}[^(]*\\(${command}\\)`);
      if (isLost) await until(() => lost.test(restartFinding(instanceOf(kind))), PATIENCE_MS, 'the finding');
      else await site.untilServes(kind);
    });
  }

  test('a restart of the instances brings back what was lost, and ends the findings', async () => {
    site.incus('restart --force app vm');
    site.incus('pause vm');
    for (const kind of PRESENT) await site.untilServes(kind);
    expect([...site.findings('restart'), ...site.findings('helper')]).toEqual([]);
  });
});

test('the writer of the output goes on for a killed reader, and nothing is reported', async () => {
  const record = (): number => Number.parseInt(readFileSync(join(site.daemon.dir, 'run/app/output.pid'), 'utf8'));
  const reader = record();
  await kill(site.processesOf('output').filter(({ pid }) => pid === reader));
  await until(() => record() !== reader, PATIENCE_MS, 'the record of the writer');
  await until(
    () => site.incus('query /1.0/metrics').includes('incus_helpers{kind="output",state="running"} 1'),
    PATIENCE_MS,
    'its adoption',
  );
  await site.untilServes('output');
  expect(site.findings('restart')).toEqual([]);
});

test('a helper that keeps dying is a finding, and metrics and the support bundle list all helpers', async () => {
  while (site.findings('helper').length === 0) {
    await kill(site.processesOf('relay'));
    await site.untilServes('relay');
  }
  expect(site.findings('helper')).toMatchObject([
    { entity_url: '/1.0/instances/app', message: expect.stringMatching(/proxy of device "port".* has failed 5 times/) },
  ]);
  const metrics = site.incus('query /1.0/metrics');
  expect(metrics).toContain('incus_helpers{kind="relay",state="failing"} 1');
  const bundle = join(site.daemon.dir, 'bundle.tar.gz');
  site.incus(`admin support-bundle ${bundle}`);
  const listed = execFileSync('tar', ['-xOf', bundle, '--wildcards', '*/helpers.json'], { encoding: 'utf8' });
  for (const kind of PRESENT) {
    expect(metrics).toContain(`incus_helpers{kind="${kind}",`);
    expect(listed).toContain(`"kind": "${kind}"`);
  }
});

test('an upgrade of HAProxy alone is noticed while the daemon runs', async () => {
  site.upgradeHaproxy();
  await untilHaproxyIsNew(30_000);
  for (const kind of ['ingress', 'egress'] as const) await site.untilServes(kind);
});
