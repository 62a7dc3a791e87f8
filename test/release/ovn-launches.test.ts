import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { ovnMissing, OvnStack } from '../fixtures/ovn-stack.js';
import { describeUnless } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';

/**
 * Three members launch containers on one OVN network while each of them compares that network with the database. Their Open vSwitch is
 * a database without a switch: no packets flow. Needs root and Debian's packages of OVN.
 */

jest.setTimeout(1_800_000);

const LAUNCHES = Number(process.env['INCUS_OVN_LAUNCHES'] ?? 200);
const INTERVAL_MS = 1_000;
const MEMBERS = [1, 2, 3];

/** A line of `ovsdb-client monitor`: rows of UUID, action, name and addresses. */
interface Notice {
  readonly data: readonly (readonly [uuid: string, action: string, name: string | null, addresses: unknown])[];
}

describeUnless(ovnMissing())('launches on an OVN network', () => {
  let stack: OvnStack;
  let cluster: FakeCluster;

  beforeAll(async () => {
    [stack, cluster] = await Promise.all([OvnStack.start(), FakeCluster.startReal('ovn-launches', MEMBERS.length)]);
    await networkedBusyboxImage(stack.dir);
    for (const member of MEMBERS) {
      const host = stack.addHost(`m${member}`);
      execFileSync('ovs-vsctl', [`--db=${host}`, '--no-wait', 'add-br', 'br-int']);
      cluster.ok(member, 'config', 'set', `network.ovs.connection=${host}`);
    }
    for (const line of [
      `config set network.ovn.northbound_connection=${stack.northbound}`,
      'storage create default dir',
      'profile device add default root disk path=/ pool=default',
      `image import ${stack.dir}/image.tar.xz --alias box`,
      'network create blue --type=ovn network=none bridge.mtu=1442 ipv4.address=10.118.0.1/22 ipv6.address=none',
    ])
      cluster.ok(1, ...line.split(' '));
  });

  afterAll(async () => {
    const names = cluster.table(1, 'n').filter((name) => name !== '');
    for (let at = 0; at < names.length; at += 10)
      await cluster.member(1).incusInBackground(['delete', '--force', ...names.slice(at, at + 10)]);
    for (const member of MEMBERS) await cluster.member(member).discard();
    await cluster.dispose();
    await stack.stop();
  });

  test(`${LAUNCHES} at one a second on three members lose no port, and each has an address of its own`, async () => {
    const monitor = spawn('ovsdb-client', ['--format=json', 'monitor', stack.northbound, 'Logical_Switch_Port', 'name,addresses']);
    let output = '';
    monitor.stdout.on('data', (text: Buffer) => (output += String(text)));
    const count = (action: string): number => {
      const notices = output
        .split('\n')
        .slice(0, -1)
        .map((line) => JSON.parse(line) as Notice);
      return notices.flatMap(({ data }) => data).filter((row) => row[1] === action).length;
    };
    try {
      await until(() => count('initial') > 0, 10_000, 'the monitor');
      const launches: Promise<number>[] = [];
      for (let at = 0; at < LAUNCHES; at += 1) {
        const member = (at % MEMBERS.length) + 1;
        launches.push(
          cluster.member(member).incusInBackground(['launch', 'box', `ovnl${at}`, '--network', 'blue', '--target', `m${member}`]),
        );
        // The rate of the load, not a wait for a condition.
        await pause(INTERVAL_MS);
      }
      const failed = (await Promise.all(launches)).filter((status) => status !== 0).length;
      await until(() => count('insert') >= LAUNCHES - failed, 30_000, 'the monitor to report all ports');
      const changes = { failed, inserted: count('insert'), deleted: count('delete'), readdressed: count('new') };
      expect(changes).toEqual({ failed: 0, inserted: LAUNCHES, deleted: 0, readdressed: 0 });
    } finally {
      monitor.kill();
      await once(monitor, 'close');
    }
    const instances = JSON.parse(cluster.ok(1, 'query', '/1.0/instances?recursion=1')) as Instance[];
    expect(instances.filter(({ status }) => status === 'Running')).toHaveLength(LAUNCHES);
    const stored = instances.map(({ config }) => `${config['volatile.eth0.hwaddr']} ${config['volatile.eth0.last_state.ip_addresses']}`);
    const inOvn = stack.nbctl('--bare', '--columns=addresses', 'list', 'logical_switch_port').match(/\S+ 10\.\S+/g);
    expect(inOvn?.toSorted()).toEqual(stored.toSorted());
    expect(new Set(stored.map((text) => text.split(' ')[1])).size).toBe(LAUNCHES);
  });
});
