import { execFileSync } from 'node:child_process';
import { appendFileSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { HealthReport } from '@incus/api/cluster/health.js';
import type { CommandResult } from '../fixtures/daemon.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { freeClusterPort } from '../fixtures/free-port.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(120_000);

let cluster: FakeCluster;

const ours = (at: number, ...args: string[]): CommandResult => cluster.member(at).incus(args, { client: 'ours' });

/** Without the findings about the disk of the host that runs the test. */
function health(at: number): HealthReport & { readonly summary: string[] } {
  const { status, stdout } = ours(at, 'cluster', 'health', '--format', 'json');
  const report = JSON.parse(stdout) as HealthReport;
  expect(status).toBe(['ok', 'warning', 'critical'].indexOf(report.status));
  const findings = report.findings.filter(({ check }) => check !== 'disk' && check !== 'pool');
  return { ...report, findings, summary: findings.map(({ severity, check, member }) => `${severity} ${check} ${member}`.trim()) };
}

function bundle(name: string): { readonly file: string; readonly stderr: string; readonly names: string; readonly text: string } {
  const file = join(cluster.member(1).dir, name);
  const { status, stderr } = ours(1, 'admin', 'support-bundle', file);
  expect([status, stderr]).toEqual([0, expect.any(String)]);
  const tar = (flags: string): string => execFileSync('tar', [flags, file], { encoding: 'utf8', maxBuffer: 64 << 20 });
  return { file, stderr, names: tar('-tzf'), text: tar('-xzOf') };
}

beforeAll(async () => {
  cluster = await FakeCluster.start('health', 3);
  for (const target of [['--target=m1'], ['--target=m2'], ['--target=m3'], []]) cluster.ok(1, 'storage', 'create', 'p', 'dir', ...target);
  cluster.ok(1, 'init', '--empty', 'web', '--storage=p', '--target=m2');
  await until(() => health(1).summary.length === 0, 30_000, 'three voters');
});
afterAll(() => cluster.dispose());

test('a healthy cluster may lose one member, and its members are metrics', () => {
  expect(health(2)).toMatchObject({ checked_by: 'm2', fault_tolerance: 1, members: Array(3).fill({ checked: true }), summary: [] });
  expect(ours(2, 'cluster', 'health', '--format', 'yaml').stdout).toContain('fault_tolerance: 1\n');
  const metrics = ours(2, 'query', '/1.0/metrics').stdout.split('\n');
  expect(metrics).toEqual(
    expect.arrayContaining([
      'incus_cluster_fault_tolerance 1',
      'incus_cluster_versions 1',
      'incus_cluster_upgrade_finalized 1',
      'incus_cluster_member_status{member="m3",status="online"} 1',
      'incus_cluster_member_status{member="m3",status="blocked"} 0',
      'incus_cluster_member_role{member="m3",role="database"} 1',
      'incus_cluster_member_group{group="default",member="m3"} 1',
      expect.stringMatching(/^incus_cluster_member\{architecture="\w+",failure_domain="default",member="m3"\} 1$/),
    ]),
  );
});

test('the printed command fixes an instance that should run on a different member', async () => {
  cluster.ok(1, 'config', 'set', 'web', 'volatile.last_state.power=RUNNING');
  await until(() => health(1).summary.includes('critical instance m2'), 10_000, 'the finding');
  const { status, stdout } = ours(1, 'cluster', 'health');
  expect(status).toBe(2);
  const [, command = ''] = /\| +incus (start .*?) +\|/.exec(stdout) ?? [];
  expect(ours(1, ...command.split(' ')).status).toBe(0);
  expect(health(1).summary).toEqual([]);
});

test('a support bundle has the files of all members and none of the planted secrets', () => {
  const config = ['environment.DB=PLANTED-environment', 'user.note=PLANTED-user', 'cloud-init.user-data=#cloud-config\nx: PLANTED-cloud'];
  cluster.ok(1, 'config', 'set', 'web', ...config);
  cluster.ok(1, 'profile', 'set', 'default', 'environment.PIN=PLANTED');
  cluster.ok(1, 'profile', 'create', 'described', '--description=PLANTED-description');
  cluster.ok(1, 'config', 'set', 'oidc.client.secret=PLANTED-oidc', 'loki.auth.password=PLANTED-loki');
  cluster.ok(1, 'network', 'zone', 'create', 'example.test', 'peers.a.key=PLANTEDzone0');
  ours(1, 'auth', 'group', 'create', 'robots');
  const lastLine = (text: string): string => text.trim().split('\n').at(-1) ?? '';
  const tokens = [
    lastLine(cluster.ok(1, 'cluster', 'add', 'm4', '--quiet')),
    lastLine(cluster.ok(1, 'config', 'trust', 'add', 'laptop', '--quiet')),
    lastLine(ours(1, 'auth', 'token', 'create', 'ci', '--groups=robots', '--quiet').stdout),
  ];
  const keys = ['server.key', 'cluster.key'].map((name) => readFileSync(join(cluster.member(3).dir, name), 'utf8'));
  const quoted = [
    'PLANTED-oidc',
    'PLANTED-environment',
    'x: PLANTED-cloud',
    'PLANTEDzone0',
    'https://me:PLANTED-url@example.test/',
    ...tokens,
    ...keys,
  ];
  const lines = [...quoted, 'password=PLANTED-line'].flatMap((secret) => [JSON.stringify({ msg: `marker ${secret}` }), `marker ${secret}`]);
  appendFileSync(join(cluster.member(3).dir, 'daemon.log'), `${`old line${' .'.repeat(500)}\n`.repeat(3000)}${lines.join('\n')}\n`);

  const { file, stderr, names, text } = bundle('all.tar.gz');
  expect(stderr).not.toContain('Warning');
  expect(statSync(file).mode & 0o777).toBe(0o600);
  for (const member of ['m1', 'm2', 'm3'])
    for (const name of ['incusd.log', 'daemon.json', 'database.json', 'doctor.json', 'facts.json', 'operations.json'])
      expect(names).toContain(`incus-support/members/${member}/${name}\n`);
  expect(text.match(/marker .*\[redacted\]/g)).toHaveLength(lines.length);
  expect(text.match(/^old line/gm)?.length).toBeLessThan(2100);
  expect(text.includes('"environment.DB":"[redacted]"')).toBe(true);
  const inTokens = tokens.slice(0, 2).map((token) => (JSON.parse(atob(token)) as { readonly secret: string }).secret);
  const keyLines = keys.flatMap((key) => key.split('\n').filter((line) => /^[\w+/=]{16,}$/.test(line)));
  expect(['PLANTED', ...tokens, ...inTokens, ...keyLines].filter((secret) => text.includes(secret))).toEqual([]);
  expect(ours(1, 'admin', 'support-bundle', file)).toMatchObject({ status: 1, stderr: expect.stringContaining('already exists') });
});

test('discovery on a metrics address names the metrics addresses of the members that have one', async () => {
  const [first, second] = [`127.0.0.1:${await freeClusterPort()}`, `127.0.0.1:${await freeClusterPort()}`];
  const third = cluster.ok(3, 'config', 'get', 'cluster.https_address').trim();
  cluster.ok(1, 'config', 'set', `core.metrics_address=${first}`, 'core.metrics_authentication=false');
  cluster.ok(2, 'config', 'set', `core.metrics_address=${second}`);
  const targets = (): string => {
    const text = execFileSync('curl', ['-sk', '--noproxy', '*', `https://${first}/1.0/metrics/targets`], { encoding: 'utf8' });
    return (JSON.parse(text) as { targets: string[] }[]).flatMap((group) => group.targets).join();
  };
  await until(() => targets() === [first, second, third].join(), 20_000, 'both metrics addresses');
  cluster.ok(2, 'config', 'unset', 'core.metrics_address');
  await until(() => !targets().includes(second), 20_000, 'the removal of one');
  expect(targets().split(',')).toHaveLength(3);
  cluster.ok(1, 'config', 'set', 'core.metrics_address=', 'core.metrics_authentication=');
});

test('a frozen member is reported, and so is the loss of the quorum', async () => {
  process.kill(cluster.member(3).pid, 'SIGSTOP');
  expect(health(1).members.map(({ checked }) => checked)).toEqual([true, true, false]);
  await until(() => health(1).summary.join() === 'warning quorum,warning member m3', 20_000, 'a leader among the other two');

  await cluster.member(2).crash();
  await until(() => health(1).fault_tolerance === -1, 20_000, 'the loss of the quorum');
  expect(health(1).findings[0]?.message).toBe('The cluster has no quorum without "m2", "m3": nothing can be changed');
  expect(ours(1, 'query', '/1.0/metrics').stdout).toContain('\nincus_cluster_fault_tolerance -1\n');
  const { stderr, names } = bundle('part.tar.gz');
  expect(stderr).toContain('The bundle lacks files of "m2", "m3"');
  expect(names).toContain('members/m1/incusd.log');
  expect(names).toContain('missing.txt');
});

test('a daemon that does not run is critical', () => {
  expect(ours(2, 'cluster', 'health').status).toBe(2);
});
