import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { messageOf } from '@incus/base/fault.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { machineFiles, machinesAreUsable } from '../fixtures/machine.js';
import { OvnMachines } from '../fixtures/ovn-machines.js';
import { ovnMissing, OvnStack } from '../fixtures/ovn-stack.js';
import { describeUnless, testIf } from '../fixtures/skip.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

/** A network of OVN across three machines with tunnels between them. Needs root and Debian's packages of OVN. */

jest.setTimeout(300_000);

const NAMES = ['one', 'two', 'three'];
const missing = ovnMissing();

describeUnless(missing)('OVN across members', () => {
  let stack: OvnStack;
  let machines: OvnMachines;
  let images = '';
  const daemons: TestDaemon[] = [];
  const daemon = (at: number): TestDaemon => daemons[at] as TestDaemon;
  const inside = (at: number, ...command: readonly string[]): string => daemon(at).ok(['exec', `c${at}`, '--', ...command]);
  const addressOf = (at: number): string => /10\.118\.0\.\d+/.exec(inside(at, 'ip', '-4', 'addr', 'show', 'eth0'))?.[0] ?? '';
  const reaches = (at: number, address: string): boolean =>
    daemon(at).incus(['exec', `c${at}`, '--', 'ping', '-c', '1', '-W', '1', address]).status === 0;

  const explain = (cause: unknown): never => {
    throw new Error(`${messageOf(cause)}\n${machines.describe()}`);
  };

  beforeAll(async () => {
    if (machinesAreUsable()) process.env['INCUS_AGENT_PATH'] = machineFiles().agents;
    images = mkdtempSync('/tmp/incus-ts-ovn-image-');
    [stack] = await Promise.all([OvnStack.start('nobody'), networkedBusyboxImage(images)]);
    machines = await OvnMachines.start(stack, NAMES);
    for (const [at, name] of NAMES.entries()) daemons.push(await TestDaemon.start({ name: `ovn-${name}`, within: machines.on(at) }));
    daemon(0).ok(['config', 'set', `core.https_address=${machines.address(0)}:8443`]);
    daemon(0).ok(['cluster', 'enable', 'one']);
    for (const at of [1, 2]) {
      const token = daemon(0)
        .ok(['cluster', 'add', NAMES[at] ?? '', '--quiet'])
        .trim()
        .split('\n')
        .at(-1);
      const input = `cluster:\n  enabled: true\n  server_address: ${machines.address(at)}:8443\n  cluster_token: ${token}\n`;
      daemon(at).ok(['admin', 'init', '--preseed'], { input });
    }
    for (const [at, name] of NAMES.entries()) daemon(at).ok(['config', 'set', `network.ovs.connection=unix:${stack.dir}/${name}.sock`]);
    daemon(0).ok(['config', 'set', `network.ovn.northbound_connection=${stack.northbound}`]);
    daemon(0).ok(['storage', 'create', 'default', 'dir']);
    daemon(0).ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default']);
    daemon(0).ok(['image', 'import', `${images}/image.tar.xz`, '--alias', 'box']);
    const wan = ['network', 'create', 'wan', '--type=physical'];
    for (const name of NAMES) daemon(0).ok([...wan, `parent=${OvnMachines.wayOut}`, '--target', name]);
    daemon(0).ok([...wan, `ipv4.gateway=${OvnMachines.gateway}/24`, 'ipv4.ovn.ranges=10.110.0.10-10.110.0.20']);
    const blue = ['network=wan', 'ipv4.address=10.118.0.1/24', 'ipv4.nat=true', 'ipv6.address=none'];
    daemon(0).ok(['network', 'create', 'blue', '--type=ovn', ...blue]);
    for (const [at, name] of NAMES.entries()) daemon(0).ok(['launch', 'box', `c${at}`, '--network', 'blue', '--target', name]);
    for (const at of NAMES.keys()) await until(() => addressOf(at) !== '', 30_000, 'an address').catch(explain);
  });

  afterAll(async () => {
    // The first deletes what the cluster has. Without a quorum, the last would wait for every answer.
    for (const [at, each] of daemons.entries()) await (at === 0 ? each.dispose() : each.discard());
    await machines.stop();
    await stack.stop();
    rmSync(images, { recursive: true });
  });

  test('instances of all members reach each other and the way out', async () => {
    for (const [from, to] of [
      [0, 1],
      [1, 2],
      [2, 0],
    ] as const)
      expect([from, to, reaches(from, addressOf(to))]).toEqual([from, to, true]);
    for (const at of NAMES.keys()) await until(() => reaches(at, OvnMachines.gateway), 15_000, `the way out from ${at}`);
  });

  testIf(machinesAreUsable(), 'needs root and QEMU on x86_64')(
    'a virtual machine keeps its address and its memory when it moves while it runs',
    async () => {
      daemon(0).ok(['image', 'import', machineFiles().image, '--alias', 'tiny']);
      const options = ['-d', 'root,size=200MiB', '-c', 'security.secureboot=false', '-c', 'migration.stateful=true'];
      daemon(0).ok(['launch', 'tiny', 'v1', '--vm', '--network', 'blue', '--target', 'one', ...options]);
      const inGuest = (...command: readonly string[]): string => daemon(0).ok(['exec', 'v1', '--', ...command]);
      await until(() => daemon(0).incus(['exec', 'v1', '--', 'true']).status === 0, 120_000, 'the agent', SLOW_POLL_MS);
      inGuest('sh', '-c', 'echo kept >/tmp/file');
      const address = (): string => /10\.118\.0\.\d+/.exec(inGuest('ip', '-4', 'addr', 'show', 'eth0'))?.[0] ?? '';
      await until(() => address() !== '', 30_000, 'an address').catch(explain);
      const before = address();
      await until(() => reaches(2, before), 15_000, 'the machine');
      const ports = (): string[] => stack.nbctl('--bare', '--columns=_uuid', 'list', 'logical_switch_port').split('\n').toSorted();
      const known = ports();
      const uuid = daemon(0).ok(['config', 'get', 'v1', 'volatile.uuid']).trim();
      const moved = daemon(0).incusInBackground(['move', 'v1', '--target', 'two']);
      // Until the guest runs there, the target must not draw its packets.
      await until(() => vsctl(stack, 'two', 'list', 'interface').includes(uuid), 30_000, 'the port at the target', SLOW_POLL_MS);
      expect(JSON.parse(daemon(1).ok(['query', '/1.0/instances/v1']))).toMatchObject({ location: 'two' });
      expect(await moved).toBe(0);
      expect(ports()).toEqual(known);
      await until(() => reaches(2, before), 15_000, 'the machine where it is now').catch(explain);
      // A switch that waits for an interface opens it while it is being set up, and can leave it down.
      const link = daemon(0).ok(['config', 'get', 'v1', 'volatile.eth0.host_name']).trim();
      expect(machines.log(1, 'ovs-vswitchd')).toContain(`added interface ${link}`);
      expect(machines.log(1, 'ovs-vswitchd')).not.toContain(`could not open network device ${link}`);
      expect([inGuest('cat', '/tmp/file'), address()]).toEqual(['kept\n', before]);
      for (const isConnected of [false, true]) {
        daemon(0).ok(['config', 'device', 'set', 'v1', 'eth0', `connected=${isConnected}`]);
        await until(
          () => inGuest('cat', '/sys/class/net/eth0/carrier') === `${Number(isConnected)}\n`,
          5_000,
          'the guest to notice its cable',
        );
      }
      daemon(0).ok(['delete', '--force', 'v1']);
    },
  );

  test('a fixed address is taken on all members', () => {
    const fix = (name: string): string[] => ['config', 'device', 'set', name, 'eth0', `ipv4.address=${addressOf(0)}`];
    daemon(0).ok(fix('c0'));
    expect(daemon(1).incus(fix('c1')).stderr).toContain('already defined on another NIC');
  });

  test('when the gateway dies another member takes over, and what others say to each other goes on', async () => {
    const gateway = (): string => /Chassis: (\w+)/.exec(daemon(0).ok(['network', 'info', 'blue']))?.[1] ?? '';
    const dead = NAMES.indexOf(gateway());
    const [from = 0, to = 0] = [0, 1, 2].filter((at) => at !== dead);
    const address = addressOf(to);
    const tunnel = ['protocol=vxlan', 'id=9', 'interface=br-phy'].map((option) => `tunnel.far.${option}`);
    daemon(0).ok(['network', 'set', 'blue', ...tunnel]);
    const tunnelled = (): string =>
      NAMES.filter((name) => vsctl(stack, name, 'list-ports', 'br-int').split('\n').includes('blue-far-0')).join();
    await until(() => tunnelled() === NAMES[dead], 10_000, 'the tunnel at the gateway alone');
    const pings = daemon(from).incusInBackground([
      'exec',
      `c${from}`,
      '--',
      'sh',
      '-c',
      `ping -i 0.2 -c 60 ${address} | grep -q ' 0% packet loss'`,
    ]);
    machines.setReachable(dead, false);
    try {
      await until(() => reaches(from, OvnMachines.gateway), 30_000, 'the way out');
      expect(await pings).toBe(0);
      await until(() => tunnelled().replace(NAMES[dead] ?? '', '').length > 1, 20_000, 'the tunnel at the new gateway');
    } finally {
      machines.setReachable(dead, true);
    }
    await until(() => reaches(dead, address), 30_000, 'the dead member to be back');
    await until(() => tunnelled() === gateway(), 30_000, 'the tunnel at one member');
  });
});

const vsctl = (stack: OvnStack, machine: string, ...args: readonly string[]): string =>
  execFileSync('ovs-vsctl', [`--db=unix:${stack.dir}/${machine}.sock`, ...args], { encoding: 'utf8' });
