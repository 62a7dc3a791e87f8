import { execFileSync, spawn } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { stockClient, stockDaemon, TestDaemon } from '../fixtures/daemon.js';
import { describeIf } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';

/** Networks of a real daemon through the stock client, on real bridges whose names are this run's only. Needs root. */

jest.setTimeout(120_000);

const tag = process.pid.toString(36).slice(-5);
const bridge = (n: number | string): string => `nf${tag}${n}`;
const SUBNET = `10.${100 + (process.pid % 100)}.${process.pid % 250}`;

const sh = (program: string, ...args: readonly string[]): string => execFileSync(program, args, { encoding: 'utf8' });
const isUp = (name: string): boolean => existsSync(`/sys/class/net/${name}/bridge`);
const addresses = (name: string): string => sh('ip', '-brief', 'address', 'show', 'dev', name);
const firewall = (): string => sh('nft', 'list', 'ruleset');

/** Process ids of dnsmasq for a network: its arguments name the folder. */
function dnsmasqOf(daemon: TestDaemon, name: string): number[] {
  return readdirSync('/proc').flatMap((entry) => {
    if (!/^\d+$/.test(entry)) return [];
    try {
      const argv = readFileSync(`/proc/${entry}/cmdline`, 'utf8');
      return argv.startsWith('dnsmasq\0') && argv.includes(join(daemon.dir, 'networks', name)) ? [Number(entry)] : [];
    } catch {
      // It ended while we looked.
      return [];
    }
  });
}

const managed = (daemon: TestDaemon): { name: string; status: string }[] =>
  (JSON.parse(daemon.ok(['query', '/1.0/networks?recursion=1&filter=managed%20eq%20true'])) as { name: string; status: string }[]).map(
    ({ name, status }) => ({
      name,
      status,
    }),
  );

describe('networks', () => {
  let daemon: TestDaemon;
  const ok = (...args: readonly string[]): string => daemon.ok(args);
  const fails = (...args: readonly string[]): string => {
    const result = daemon.incus(args);
    expect(result.status).not.toBe(0);
    return result.stderr.split('\n')[0]!;
  };

  beforeAll(async () => {
    daemon = await TestDaemon.start({ name: 'networks' });
  });
  afterAll(() => daemon.dispose());

  test('a network comes up with an address, DHCP and NAT of its own', () => {
    expect(ok('network', 'create', bridge(0), 'ipv6.address=none')).toBe(`Network ${bridge(0)} created\n`);
    const subnet = ok('network', 'get', bridge(0), 'ipv4.address').trim();
    expect(subnet).toMatch(/^10\.\d+\.\d+\.1\/24$/);
    expect(addresses(bridge(0))).toContain(subnet);
    expect(dnsmasqOf(daemon, bridge(0))).toHaveLength(1);
    expect(firewall()).toContain(`pstrt.${bridge(0)}`);
    expect(managed(daemon)).toEqual([{ name: bridge(0), status: 'Created' }]);
    expect(ok('network', 'list-leases', bridge(0), '-f', 'csv')).toContain(`${bridge(0)}.gw,,${subnet.replace(/\/.*/, '')},GATEWAY`);
    expect(ok('network', 'info', bridge(0))).toContain('Bridge:');
  });

  test('changes arrive at once, and wrong ones change nothing', () => {
    ok('network', 'set', bridge(0), `ipv4.address=${SUBNET}.1/24`, 'ipv4.nat=false');
    expect(addresses(bridge(0))).toContain(`${SUBNET}.1/24`);
    expect(firewall()).not.toContain(`pstrt.${bridge(0)}`);
    const before = ok('network', 'show', bridge(0));
    expect(fails('network', 'set', bridge(0), 'ipv4.address=nonsense')).toContain('Invalid value for network');
    expect(fails('network', 'set', bridge(0), 'bridge.mode=fan')).toContain('Invalid option for network');
    expect(ok('network', 'show', bridge(0))).toBe(before);
    daemon.ok(['network', 'edit', bridge(0)], {
      input: `config:\n  ipv4.address: ${SUBNET}.2/24\n  ipv6.address: none\ndescription: edited\n`,
    });
    expect(ok('network', 'show', bridge(0))).toContain('description: edited');
    expect(addresses(bridge(0))).toContain(`${SUBNET}.2/24`);
  });

  test('an interface of the host is shown, and neither taken nor changed', () => {
    expect(ok('network', 'show', 'lo')).toContain('managed: false');
    expect(fails('network', 'create', 'lo', 'ipv4.address=none', 'ipv6.address=none')).toContain('Network interface "lo" already exists');
    expect(managed(daemon)).toHaveLength(1);
    expect(fails('network', 'delete', 'lo')).toContain('Network not found');
  });

  test('a rename moves it with its leases, a profile on it holds it', () => {
    const leases = (name: string): string => join(daemon.dir, 'networks', name, 'dnsmasq.leases');
    const before = statSync(leases(bridge(0))).ino;
    ok('network', 'rename', bridge(0), bridge(1));
    expect(statSync(leases(bridge(1))).ino).toBe(before);
    expect([isUp(bridge(0)), isUp(bridge(1))]).toEqual([false, true]);
    expect([dnsmasqOf(daemon, bridge(0)), dnsmasqOf(daemon, bridge(1)).length]).toEqual([[], 1]);
    ok('network', 'attach-profile', bridge(1), 'default', 'eth0');
    expect(fails('network', 'delete', bridge(1))).toBe('Error: The network is currently in use');
    expect(fails('network', 'rename', bridge(1), bridge(0))).toBe('Error: Network is currently in use');
    ok('network', 'detach-profile', bridge(1), 'default');
  });

  test('SIGTERM leaves the network up; a daemon that comes back finds it', async () => {
    const [pid] = dnsmasqOf(daemon, bridge(1));
    await daemon.stop();
    expect(isUp(bridge(1))).toBe(true);
    await daemon.launch();
    expect(dnsmasqOf(daemon, bridge(1))).toEqual([pid]);
  });

  test('after kill -9 and the loss of bridge and dnsmasq, a start makes them again', async () => {
    await daemon.crash();
    for (const pid of dnsmasqOf(daemon, bridge(1))) process.kill(pid, 'SIGKILL');
    sh('ip', 'link', 'delete', bridge(1));
    await daemon.launch();
    expect(addresses(bridge(1))).toContain(`${SUBNET}.2/24`);
    expect(dnsmasqOf(daemon, bridge(1))).toHaveLength(1);
  });

  test('kill -9 in the middle of creating, renaming and removing leaves only whole networks', async () => {
    for (let round = 0; round < 8; round++) {
      const [from, to] = [bridge(`a${round}`), bridge(`b${round}`)];
      const steps = `"$0" network create ${from} ipv4.address=auto ipv6.address=none; "$0" network rename ${from} ${to}; "$0" network delete ${to}`;
      const client = spawn('sh', ['-c', steps, stockClient() ?? ''], {
        env: { ...process.env, INCUS_DIR: daemon.dir, INCUS_CONF: join(daemon.dir, 'client') },
        stdio: 'ignore',
      });
      const done = new Promise((resolve) => client.once('exit', resolve));
      // Spread over the second or so that the three commands take.
      await pause(60 + round * 90);
      await daemon.crash();
      await done;
      await daemon.launch();
      const known = managed(daemon);
      for (const { name, status } of known) expect([name, status, isUp(name)]).toEqual([name, 'Created', true]);
      const names = new Set(known.map(({ name }) => name));
      const strays = readdirSync('/sys/class/net').filter((name) => name.startsWith(`nf${tag}`) && !names.has(name));
      expect(strays).toEqual([]);
      for (const name of [from, to]) {
        if (names.has(name)) ok('network', 'delete', name);
        expect([isUp(name), dnsmasqOf(daemon, name), existsSync(join(daemon.dir, 'networks', name))]).toEqual([false, [], false]);
      }
    }
    expect(managed(daemon).map(({ name }) => name)).toEqual([bridge(1)]);
  });

  test('deleting leaves nothing', async () => {
    ok('network', 'delete', bridge(1));
    expect(isUp(bridge(1))).toBe(false);
    await until(() => dnsmasqOf(daemon, bridge(1)).length === 0, 5_000, 'dnsmasq to end');
    expect(firewall()).not.toContain(bridge(1));
    expect(readdirSync(join(daemon.dir, 'networks'))).toEqual([]);
    expect(managed(daemon)).toEqual([]);
  });
});

describeIf(stockDaemon() !== undefined, 'needs stock Incus 6.0')('beside the stock daemon', () => {
  let ours: TestDaemon;
  let stock: TestDaemon;
  beforeAll(async () => {
    ours = await TestDaemon.start({ name: 'networks-ours' });
    stock = await TestDaemon.start({ name: 'networks-stock', flavour: 'stock' });
  });
  afterAll(async () => {
    await ours.dispose();
    await stock.dispose();
  });

  test('the same commands give the same output and exit status', () => {
    const said = (daemon: TestDaemon, name: string, subnet: string): string => {
      const commands = [
        ['network', 'create', name, `ipv4.address=${subnet}.1/24`, 'ipv6.address=none', '--description', 'hello'],
        ['network', 'create', name],
        ['network', 'create', 'x'],
        ['network', 'create', `${name}x`, '--type', 'nonsense'],
        ['network', 'show', name],
        ['network', 'info', name],
        ['network', 'set', name, 'ipv4.dhcp.expiry=2h', 'user.a=b'],
        ['network', 'set', name, 'bogus=1'],
        ['network', 'get', name, 'ipv4.dhcp.expiry'],
        ['network', 'unset', name, 'ipv4.dhcp.expiry'],
        ['network', 'show', name],
        ['network', 'list-leases', name],
        ['network', 'rename', name, `${name}y`],
        ['network', 'show', name],
        ['network', 'attach-profile', `${name}y`, 'default', 'eth0'],
        ['network', 'show', `${name}y`],
        ['network', 'delete', `${name}y`],
        ['network', 'detach-profile', `${name}y`, 'default'],
        ['network', 'delete', `${name}y`],
        ['network', 'delete', `${name}y`],
        ['network', 'show', 'lo'],
        ['network', 'set', 'lo', 'user.a=b'],
        ['network', 'zone', 'create', 'z.example', 'dns.nameservers=ns1.example'],
        ['network', 'zone', 'record', 'create', 'z.example', 'www'],
        ['network', 'zone', 'record', 'entry', 'add', 'z.example', 'www', 'A', '1.2.3.4'],
        ['network', 'zone', 'record', 'entry', 'add', 'z.example', 'www', 'A', 'nonsense'],
        ['network', 'zone', 'record', 'list', 'z.example'],
        ['network', 'zone', 'record', 'show', 'z.example', 'www'],
        ['network', 'zone', 'show', 'z.example'],
        ['network', 'zone', 'delete', 'z.example'],
        ['network', 'integration', 'create', 'i1', 'ovn'],
        ['network', 'integration', 'rename', 'i1', 'i2'],
        ['network', 'integration', 'show', 'i2'],
        ['network', 'integration', 'delete', 'i2'],
      ];
      const transcript = commands.map((command) => {
        const { status, stdout, stderr } = daemon.incus(command, { client: 'stock' });
        return `$ ${command.join(' ')}\n${stdout}${stderr}[${status}]\n`;
      });
      return transcript
        .join('')
        .replaceAll(name, 'NAME')
        .replaceAll(subnet, 'SUBNET')
        .replace(/10:66:6a(:[0-9a-f]{2}){3}/g, 'MAC')
        .replace(/8000\.[0-9a-f]{12}/g, 'ID');
    };
    expect(said(ours, bridge('o'), `${SUBNET.replace(/\.\d+$/, '')}.251`)).toBe(
      said(stock, bridge('s'), `${SUBNET.replace(/\.\d+$/, '')}.252`),
    );
  });

  test('the hardware of the host reads the same', () => {
    type Json = Record<string, unknown>;
    const newerThan60 = ['address_sizes', 'cluster', 'serial'];
    const withoutNewer = (key: string, value: unknown): unknown => (newerThan60.includes(key) ? undefined : value);
    const resources = (daemon: TestDaemon): Json => {
      const { load, memory, ...rest } = JSON.parse(daemon.ok(['query', '/1.0/resources']), withoutNewer) as Json;
      const { used, nodes, ...steady } = memory as Json;
      expect([typeof used, Array.isArray(nodes), Object.keys(load as Json).sort()]).toEqual([
        'number',
        true,
        ['Average10Min', 'Average1Min', 'Average5Min', 'Processes'],
      ]);
      return { ...rest, memory: steady };
    };
    expect(resources(ours)).toEqual(resources(stock));
  });
});
