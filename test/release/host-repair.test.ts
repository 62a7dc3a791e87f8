import { execFileSync, spawnSync } from 'node:child_process';
import { appendFileSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { HealthReport } from '@incus/api/cluster/health.js';
import type { HostCheck } from '@incus/api/host/doctor.js';
import type { Verification } from '@incus/api/server/verification.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { until } from '../fixtures/until.js';

/** Other programs remove what the daemon has put on the host. Needs root. */

const tag = process.pid.toString(36).slice(-5);
const [bridge, foreign, port, foreignPort] = [`hr${tag}`, `hf${tag}`, `hp${tag}`, `hq${tag}`];
/** `until` waits five times as long, which is the promised five seconds. */
const REPAIR_MS = 1_000;

let daemon: TestDaemon;
let work: string;
const OURS = { client: 'ours' } as const;
const ok = (line: string): string => daemon.ok(line.split(' '), OURS);
const sh = (line: string): string => execFileSync('sh', ['-c', line], { encoding: 'utf8' });
/** A repair creates the chains in a different order. */
const rules = (): string => sh('nft list ruleset').split('\n').sort().join('\n');
const dropTables = (): string => sh('nft "delete table inet incus; delete table bridge incus"');
const isPortOf = (master: string, name: string): boolean => existsSync(`/sys/class/net/${master}/brif/${name}`);
const pidIn = (file: string, pattern: RegExp): number => (existsSync(file) ? Number(pattern.exec(readFileSync(file, 'utf8'))?.[1]) : 0);
const dnsmasq = (): number => pidIn(join(daemon.dir, 'networks', bridge, 'dnsmasq.pid'), /^pid: (\d+)$/m);
const health = (): string => daemon.incus(['cluster', 'health', '--format=csv'], OURS).stdout;
const verify = (...flags: string[]): string[] =>
  (JSON.parse(daemon.incus(['admin', 'verify', '--format=json', ...flags], OURS).stdout) as Verification).discrepancies.map(
    ({ status, area, message }) => `${status} ${area}: ${message}`,
  );

beforeAll(async () => {
  work = mkdtempSync(join(tmpdir(), 'incus-ts-host-repair-'));
  sh(`ip link add ${foreign} up type bridge`);
  daemon = await TestDaemon.start({ name: 'host-repair' });
  for (const line of [
    'storage create default dir',
    'profile device add default root disk path=/ pool=default',
    'network address-set create bad',
    'network address-set add bad 192.0.2.77',
    'network acl create guard',
    'network acl rule add guard ingress action=drop source=$bad',
    `network create ${bridge} ipv4.address=10.97.3.1/24 ipv4.nat=true ipv6.address=none security.acls=guard`,
    `network forward create ${bridge} 192.0.2.8 target_address=10.97.3.9`,
    `image import ${(await busyboxImage(join(work, 'image'))).metadataPath} --alias bb`,
    'init bb web',
    `config device add web eth0 nic network=${bridge} host_name=${port} ipv4.address=10.97.3.9 security.ipv4_filtering=true ipv4.routes=10.97.5.0/24`,
    'config device add web eth1 nic nictype=routed ipv4.address=10.97.4.2',
    `config device add web eth2 nic nictype=bridged parent=${foreign} host_name=${foreignPort}`,
    'config device add web nat proxy nat=true listen=tcp:192.0.2.9:80 connect=tcp:10.97.3.9:80',
    'config device add web relay proxy listen=tcp:127.0.0.1:18080 connect=tcp:127.0.0.1:80',
    'start web',
  ])
    ok(line);
});
afterAll(async () => {
  await daemon.dispose();
  spawnSync('ip', ['link', 'delete', foreign]);
  rmSync(work, { recursive: true, force: true });
});

test("the daemon's own changes are not taken for damage", () => {
  ok('restart --force web');
  ok(`network set ${bridge} dns.domain=example`);
  expect(verify()).toEqual([]);
  expect(ok('warning list')).not.toContain('outside change');
});

test('all rules come back after the loss of the tables, of one chain, and while the daemon was stopped', async () => {
  const before = rules();
  for (const text of ['192.0.2.77', 'masquerade', '192.0.2.8', '192.0.2.9', 'src.web.eth1', 'in.web.eth0']) expect(before).toContain(text);
  dropTables();
  await until(() => rules() === before, REPAIR_MS, 'the rules');
  expect(ok('warning list')).toContain('outside change');
  sh('nft flush chain bridge incus fwd.web.eth0');
  await until(() => rules() === before, REPAIR_MS, 'the chain');
  await daemon.stop();
  dropTables();
  await daemon.launch();
  await until(() => rules() === before, REPAIR_MS, 'the rules after a start');
});

test('a dnsmasq is started again, also one of an earlier daemon', async () => {
  for (const round of ['adopted', 'own']) {
    const pid = dnsmasq();
    process.kill(pid, 'SIGKILL');
    await until(() => dnsmasq() > 0 && dnsmasq() !== pid && verify().length === 0, REPAIR_MS, `the successor of the ${round} dnsmasq`);
  }
});

test('NICs return to a deleted bridge with their routes and pinned addresses, also to one of the operator', async () => {
  sh(`ip link delete ${bridge}; ip link delete ${foreign}; ip link add ${foreign} up type bridge`);
  await until(() => isPortOf(foreign, foreignPort) && sh('ip route').includes('10.97.5.0/24'), REPAIR_MS, 'the ports');
  expect(sh(`bridge fdb show br ${bridge} brport ${port}`)).toContain('sticky');
  sh(`ip address flush ${bridge}`);
  await until(() => sh('ip route').includes('10.97.3.0/24'), REPAIR_MS, 'the address');
  await until(() => sh('ip route').includes('10.97.5.0/24'), REPAIR_MS, 'the route');
});

test('the host answers for a routed NIC again after its parent was down', async () => {
  ok(`config device add web eth3 nic nictype=routed parent=${foreign} ipv4.address=10.97.6.2 ipv4.gateway=none`);
  sh(`ip link set ${foreign} down; ip link set ${foreign} up`);
  await until(() => sh('ip neigh show proxy').includes(`10.97.6.2 dev ${foreign}`), REPAIR_MS, 'the proxy entry');
  ok('config device remove web eth3');
  expect(sh('ip neigh show proxy')).toBe('');
});

test('a repair that fails is a health finding until a retry succeeds', async () => {
  sh(`printf 'link delete ${bridge}\\nlink add ${bridge} type veth\\n' | ip -batch -`);
  await until(() => health().includes('Could not repair network'), REPAIR_MS, 'the finding');
  sh(`ip link delete ${bridge}`);
  await until(() => isPortOf(bridge, port) && !health().includes('Could not repair'), REPAIR_MS, 'the repair');
});

test('health names each check that doctor does not pass', () => {
  const checks = JSON.parse(ok('query /1.0/x-doctor')) as HostCheck[];
  const { findings, notes = [] } = JSON.parse(ok('query /1.0/x-health')) as HealthReport;
  const said = [...findings, ...notes].flatMap(({ check, message }) => (check === 'doctor' ? message : [])).join(' ');
  const problems = checks.filter(({ name, status }) => status !== 'ok' && name !== 'forwarding').map(({ name }) => name);
  expect([said !== '', problems.filter((name) => !said.includes(name))]).toEqual([problems.length > 0, []]);
});

test('verify finds what has no event, and repairs only when asked', async () => {
  // The agent would report the end of the relay.
  const agent = Number(sh(`pgrep -P $(pgrep -P ${daemon.pid} -f 'sidecar broker' | paste -sd,) -f 'incus-sidecar agent$'`));
  process.kill(agent, 'SIGSTOP');
  const relay = pidIn(sh(`find ${daemon.dir} -name proxy.relay`).trim(), /^(\d+) /);
  process.kill(relay, 'SIGKILL');
  await until(() => verify().length > 0, REPAIR_MS, 'the end of the relay');
  appendFileSync(join(daemon.dir, 'images', readdirSync(join(daemon.dir, 'images'))[0] ?? ''), 'x');
  const [ended, image] = ['instance: The process of proxy "relay" is not running', 'found image: Its files do not match its fingerprint'];
  expect(verify()).toEqual([`found ${ended}`, image]);
  expect(verify('--repair')).toEqual([`repaired ${ended}`, image]);
  process.kill(agent, 'SIGCONT');
  expect(verify()).toEqual([image]);
  expect(daemon.incus(['admin', 'verify'], OURS).status).toBe(2);
});
