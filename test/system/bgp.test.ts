import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { describeIf } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';

/** What a router learns from the daemon by BGP: BIRD, in a network of its own. Needs root. */

jest.setTimeout(120_000);

const tag = process.pid.toString(36).slice(-5);
const [near, wire] = [`bg${tag}`, `bw${tag}`];
const third = process.pid % 250;
const [ours, theirs] = [`10.98.${third}.1`, `10.98.${third}.2`];
const [ours6, theirs6] = [`fd43:${third}::1`, `fd43:${third}::2`];
const lan = `10.97.${third}`;

const hasBird = spawnSync('bird', ['--version']).error === undefined;
const when = describeIf(hasBird, 'needs BIRD');

when('a BGP neighbour', () => {
  let daemon: TestDaemon;
  let work: string;
  let far: string;
  let router: ChildProcess | undefined;
  const ok = (...args: readonly string[]): string => daemon.ok(args);
  const ip = (line: string): string => execFileSync('ip', line.split(' '), { encoding: 'utf8' });
  const inFar = (...argv: readonly string[]): string => execFileSync('nsenter', [`--net=${far}`, '--', ...argv], { encoding: 'utf8' });
  const ask = (...words: readonly string[]): string =>
    spawnSync('birdc', ['-s', join(work, 'bird.ctl'), ...words], { encoding: 'utf8' }).stdout ?? '';
  const knows = (...prefixes: readonly string[]): Promise<void> =>
    until(() => prefixes.every((prefix) => ask('show', 'route').includes(prefix)), 10_000, `routes to ${prefixes.join()}`);

  async function startRouter(more = ''): Promise<void> {
    router?.kill('SIGKILL');
    const config = `router id ${theirs}; protocol device {}
      protocol bgp incus { local ${theirs} as 4200000001; neighbor ${ours} as 65010; connect retry time 1; connect delay time 1; error wait time 1, 2; ${more} ipv4 { import all; export none; }; ipv6 { import all; export none; }; }`;
    writeFileSync(join(work, 'bird.conf'), config);
    rmSync(join(work, 'bird.ctl'), { force: true });
    router = spawn('nsenter', [`--net=${far}`, '--', 'bird', '-f', '-c', join(work, 'bird.conf'), '-s', join(work, 'bird.ctl')]);
    await until(() => ask('show', 'protocols').includes('incus'), 5_000, 'the router');
  }

  beforeAll(async () => {
    work = mkdtempSync(join(tmpdir(), 'incus-ts-bgp-'));
    far = join(work, 'far');
    writeFileSync(far, '');
    execFileSync('unshare', [`--net=${far}`, 'ip', 'link', 'set', 'lo', 'up']);
    ip(`link add name ${near} type veth peer name ${wire}`);
    execFileSync('ip', ['link', 'set', wire, 'netns', far]);
    for (const line of [`addr add ${ours}/24 dev ${near}`, `addr add ${ours6}/64 dev ${near} nodad`, `link set ${near} up`]) ip(line);
    for (const line of [`addr add ${theirs}/24 dev ${wire}`, `addr add ${theirs6}/64 dev ${wire} nodad`, `link set ${wire} up`])
      inFar('ip', ...line.split(' '));
    daemon = await TestDaemon.start({ name: 'bgp' });
  });
  afterAll(async () => {
    router?.kill('SIGKILL');
    await daemon.dispose();
    spawnSync('ip', ['link', 'delete', near]);
    spawnSync('umount', ['--lazy', far]);
    rmSync(work, { recursive: true, force: true });
  });

  test('learns networks and forwards, and forgets what is gone', async () => {
    await startRouter();
    ok('config', 'set', `core.bgp_address=${ours}:179`, 'core.bgp_asn=65010', `core.bgp_routerid=${ours}`);
    const peer = [`bgp.peers.far.address=${theirs}`, 'bgp.peers.far.asn=4200000001'];
    ok('network', 'create', `bl${tag}`, `ipv4.address=${lan}.1/24`, 'ipv6.address=fd44::1/64', ...peer);
    ok('network', 'forward', 'create', `bl${tag}`, '198.51.100.9');
    await knows(`${lan}.0/24`, 'fd44::/64', '198.51.100.9/32');
    expect(ask('show', 'route', 'all')).toMatch(new RegExp(`BGP.as_path: 65010[^]*BGP.next_hop: ${ours}[^]*BGP.next_hop: ${ours6}`));
    ok('network', 'forward', 'delete', `bl${tag}`, '198.51.100.9');
    await until(() => !ask('show', 'route').includes('198.51.100.9'), 5_000, 'the end of the route');
  });

  test('keeps the routes while the daemon restarts', async () => {
    const since = (): string => /10\.97\S+ +unicast (\[incus \S+\])/.exec(ask('show', 'route'))?.[1] ?? '';
    const before = since();
    await daemon.stop();
    expect([before === '', since()]).toEqual([false, before]);
    await daemon.launch();
    await until(() => ask('show', 'protocols').includes('Established'), 20_000, 'the session');
    expect(since()).toBe(before);
  });

  test('with a password is spoken to with it only', async () => {
    ok('network', 'set', `bl${tag}`, 'bgp.peers.far.password=secret');
    await startRouter('passive; password "secret";');
    await knows(`${lan}.0/24`);
    ok('config', 'unset', 'core.bgp_address');
    await until(() => !ask('show', 'route').includes(lan), 5_000, 'the end of all routes');
  });
});
