import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { NetworkSpec } from '@incus/drivers/network/driver.js';
import { OvnDriver } from '@incus/drivers/network/ovn/ovn.driver.js';
import { type Flavour, stockClient, stockDaemon, type TestDaemon } from '../fixtures/daemon.js';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { launchOnOvn, startOvnDaemon, UPLINK } from '../fixtures/ovn-daemon.js';
import { ovnMissing, OvnStack } from '../fixtures/ovn-stack.js';
import { describeUnless, testIf } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';

/** Networks of type `ovn` in a real OVN, of our daemon and of the stock one. Needs root and Debian's packages of OVN. */

jest.setTimeout(300_000);

const [TENANT, OTHER] = ['tenant', 'other'];
const WITHOUT_NAT = ['ipv6.address=none', 'ipv4.nat=true'];

/** Of the stock daemon 6.0.4, on the same OVN. `INCUS_OVN_RECORD=1` writes it again. */
const TRANSCRIPT = join(import.meta.dirname, 'testdata/ovn-tour.txt');

let stack: OvnStack;
let images: string;

const startDaemon = (flavour: Flavour): Promise<TestDaemon> => startOvnDaemon(stack, images, flavour);

/** What differs between two runs of the same commands. */
const common = (text: string): string =>
  text
    .replace(/(?:[0-9a-f]{2}:){5}[0-9a-f]{2}/g, 'MAC')
    .replace(/Chassis: .+/, 'Chassis: HOST')
    .replace(/incus-net\d+/g, 'incus-net')
    .replace(/(fd42:118::)[0-9a-f:]*ff:fe[0-9a-f:]+/g, '$1HOST')
    // Columns are as wide as what was in them.
    .replace(/ {2,}/g, ' ')
    .replace(/-{4,}/g, '---');

/** Commands one after the other, with what they answered. */
class Tour {
  readonly answers: string[] = [];

  constructor(private readonly daemon: TestDaemon) {}

  run(...args: readonly string[]): void {
    const { status, stdout, stderr } = this.daemon.incus(args);
    this.answers.push(common(`$ ${args.join(' ')}\n${status === 0 ? stdout : `${status} ${stderr}`}`));
  }

  launch(name: string, network: string, ...options: readonly string[]): void {
    launchOnOvn(this.daemon, name, network, options);
  }

  /** Who reaches whom. */
  matrix(title: string, from: readonly string[], to: readonly string[]): void {
    const pings = to
      .map((address) => `(ping -c3 -i0.3 -W1 ${address} >/dev/null 2>&1 && echo ${address} yes || echo ${address} no) &`)
      .join(' ');
    for (const name of from)
      this.answers.push(`${title}: ${name}\n${this.inside(name, `${pings} wait`).trim().split('\n').sort().join('\n')}`);
  }

  /** Who answers connections to an address, from the host. */
  callers(title: string, address: string, port: number): void {
    const ask = `for i in 1 2 3 4 5 6 7 8; do timeout 2 busybox nc ${address} ${port} </dev/null 2>/dev/null; done | sort -u`;
    this.answers.push(`${title}: ${execFileSync('sh', ['-c', ask], { encoding: 'utf8' })}`);
  }

  private inside(name: string, script: string): string {
    return this.daemon.ok(['exec', name, '--', 'sh', '-c', script]);
  }
}

async function tourOf(flavour: Flavour): Promise<string> {
  const daemon = await startDaemon(flavour);
  const tour = new Tour(daemon);
  try {
    tour.run('network', 'create', TENANT, '--type=ovn', 'network=nowhere');
    tour.run(
      'network',
      'create',
      TENANT,
      '--type=ovn',
      `network=${UPLINK}`,
      'ipv4.address=10.118.0.1/24',
      'ipv4.nat=false',
      'ipv6.address=none',
    );
    tour.run(
      'network',
      'create',
      TENANT,
      '--type=ovn',
      'ipv4.address=10.118.0.1/24',
      'ipv4.nat=true',
      'ipv6.address=fd42:118::1/64',
      'ipv6.nat=true',
    );
    tour.run('network', 'create', OTHER, '--type=ovn', `network=${UPLINK}`, 'ipv4.address=10.119.0.1/24', ...WITHOUT_NAT);
    tour.launch('c1', TENANT);
    tour.launch('c2', TENANT, 'ipv4.address=10.118.0.50');
    tour.launch('d1', OTHER);
    const all = ['c1.incus', '10.118.0.2', '10.118.0.50', '10.119.0.2', '10.118.0.1', '10.117.5.1'];
    tour.matrix('plain', ['c1'], all);
    // Not the uplink: pings of two containers behind one address can have one identifier, and then the second has no answer.
    tour.matrix('plain', ['c2'], all.slice(0, -1));
    tour.matrix('plain', ['d1'], all);
    for (const show of ['show', 'info', 'list-leases']) tour.run('network', show, TENANT);
    tour.run('network', 'list-allocations');
    tour.run('network', 'delete', UPLINK);

    tour.run('network', 'forward', 'create', TENANT, '10.117.5.60', 'target_address=10.118.0.50');
    tour.run('network', 'forward', 'port', 'add', TENANT, '10.117.5.60', 'tcp', '80', '10.118.0.2', '90');
    tour.run('network', 'forward', 'create', OTHER, '10.117.5.60');
    tour.run('network', 'forward', 'create', OTHER, '192.0.2.1');
    tour.callers('one port', '10.117.5.60', 80);
    tour.callers('the rest', '10.117.5.60', 90);
    tour.run('network', 'load-balancer', 'create', TENANT, '10.117.5.61');
    tour.run('network', 'load-balancer', 'backend', 'add', TENANT, '10.117.5.61', 'one', '10.118.0.2', '90');
    tour.run('network', 'load-balancer', 'backend', 'add', TENANT, '10.117.5.61', 'two', '10.118.0.50', '90');
    tour.run('network', 'load-balancer', 'port', 'add', TENANT, '10.117.5.61', 'tcp', '80', 'one,two');
    tour.run('network', 'load-balancer', 'show', TENANT, '10.117.5.61');
    tour.callers('balanced', '10.117.5.61', 80);

    tour.run('network', 'peer', 'create', TENANT, 'there', OTHER);
    tour.run('network', 'peer', 'create', OTHER, 'back', TENANT);
    tour.run('network', 'peer', 'show', TENANT, 'there');
    tour.matrix('with peers', ['c1', 'd1'], all.slice(1, 4));

    tour.run('network', 'acl', 'create', 'quiet');
    tour.run('network', 'acl', 'rule', 'add', 'quiet', 'ingress', 'action=allow', 'protocol=icmp4', 'source=10.118.0.0/24');
    tour.run('network', 'acl', 'rule', 'add', 'quiet', 'egress', 'action=drop', 'destination=10.117.5.1');
    tour.run('network', 'acl', 'rule', 'add', 'quiet', 'egress', 'action=allow', 'destination=@internal');
    tour.run('network', 'set', TENANT, 'security.acls=quiet');
    tour.matrix('with an access list', ['c1', 'c2', 'd1'], all.slice(1));
    tour.run('network', 'unset', TENANT, 'security.acls');
    tour.run('network', 'peer', 'delete', TENANT, 'there');
    tour.run('network', 'peer', 'list', OTHER);
    tour.run('network', 'peer', 'delete', OTHER, 'back');
    tour.matrix('in the end', ['c1', 'd1'], all.slice(1));
  } finally {
    await daemon.dispose();
  }
  return `${tour.answers.map((answer) => answer.trim()).join('\n\n')}\n`;
}

const isReached = (namespace: string, address: string): boolean =>
  spawnSync('ip', ['netns', 'exec', namespace, 'ping', '-c1', '-W1', address]).status === 0;

const missing = ovnMissing();
const hasStock = stockDaemon() !== undefined && stockClient() !== undefined;

describeUnless(missing)('OVN', () => {
  beforeAll(async () => {
    images = mkdtempSync('/tmp/incus-ts-ovn-image-');
    [stack] = await Promise.all([OvnStack.start(), networkedBusyboxImage(images)]);
  });
  afterAll(async () => {
    await stack.stop();
    rmSync(images, { recursive: true });
  });

  test('a tour has the same answers and reaches the same as with the stock daemon', async () => {
    expect(await tourOf('ours')).toBe(readFileSync(TRANSCRIPT, 'utf8'));
    expect(stack.names()).toEqual([]);
  });

  testIf(process.env['INCUS_OVN_RECORD'] === '1' && hasStock, 'needs INCUS_OVN_RECORD=1 and stock Incus 6.0')(
    'the tour is recorded from the stock daemon',
    async () => {
      writeFileSync(TRANSCRIPT, await tourOf('stock'));
    },
  );

  test('a network has a way to other deployments while a peer names their integration', async () => {
    const daemon = await startDaemon('ours');
    try {
      daemon.ok(['network', 'create', TENANT, '--type=ovn', 'ipv4.address=10.118.0.1/24', ...WITHOUT_NAT]);
      const before = stack.names();
      const { northbound, southbound } = await stack.meetOthers('here');
      daemon.ok(['network', 'integration', 'create', 'wide', 'ovn']);
      const peer = ['network', 'peer', 'create', TENANT, 'far', 'wide', '--type=remote'];
      expect(daemon.incus(peer).stderr).toContain('needs ovn.northbound_connection');
      const databases = [`ovn.northbound_connection=${northbound}`, `ovn.southbound_connection=${southbound}`];
      daemon.ok(['network', 'integration', 'set', 'wide', ...databases, 'ovn.transit.pattern=ts-{{ peerName }}']);
      // Of two at once one is refused, and leaves nothing behind.
      const statuses = await Promise.all(['near', 'away'].map((name) => daemon.incusInBackground(peer.with(4, name))));
      expect(statuses.filter((status) => status === 0)).toHaveLength(1);
      const made = statuses[0] === 0 ? 'near' : 'away';
      expect(stack.transits().match(/ts-\w+/g)).toEqual([`ts-${made}`]);
      daemon.ok(['network', 'peer', 'delete', TENANT, made]);
      daemon.ok(peer);
      expect(stack.transits()).toMatch(/ts-far[^]*incus-allocation-here=169\.254\./);
      expect(stack.nbctl('lsp-list', 'ts-far')).toContain('ts-far-here');
      const gateways = (): string => stack.nbctl('--bare', '--columns=chassis_name', 'list', 'ha_chassis');
      expect(gateways()).not.toContain('newcomer');
      stack.addGateway('newcomer');
      await until(() => gateways().includes('newcomer'), 10_000, 'the new gateway to be used');
      expect(daemon.ok(['network', 'peer', 'show', TENANT, 'far'])).toContain('target_integration: wide');
      expect(daemon.incus(['network', 'integration', 'delete', 'wide']).stderr).toContain('currently in use');
      daemon.ok(['network', 'peer', 'delete', TENANT, 'far']);
      expect(stack.transits().trim()).toBe('');
      await until(() => stack.names().length === before.length, 10_000, 'OVN to remove its copy of the transit switch');
    } finally {
      await daemon.dispose();
    }
  });

  test('a tunnel brings a network to machines without OVN, and begins at the gateway', async () => {
    const daemon = await startDaemon('ours');
    const far = 'incus-ts-far';
    const sh = (script: string): string => execFileSync('sh', ['-ec', script], { encoding: 'utf8' });
    try {
      sh(`ip netns add ${far}
        ip link add farout0 type veth peer name farin0 netns ${far}
        ip addr add 192.0.2.1/24 dev farout0; ip link set farout0 up
        ip -n ${far} addr add 192.0.2.2/24 dev farin0; ip -n ${far} link set farin0 up
        ip -n ${far} link add vx0 type vxlan id 7 local 192.0.2.2 remote 192.0.2.1 dstport 4790
        ip -n ${far} addr add 10.118.0.200/24 dev vx0; ip -n ${far} link set vx0 up`);
      const ends = ['protocol=vxlan', 'id=7', 'port=4790', 'local=192.0.2.1', 'remote=192.0.2.2'].map((end) => `tunnel.far.${end}`);
      // Made once OVN has a gateway for the new network.
      daemon.ok(['network', 'create', TENANT, '--type=ovn', 'ipv4.address=10.118.0.1/24', ...WITHOUT_NAT, ...ends]);
      const ports = (): string => stack.vsctl('list-ports', 'br-int');
      await until(() => ports().includes(`${TENANT}-far-0`), 10_000, 'the tunnel');
      await until(() => isReached(far, '10.118.0.1'), 10_000, 'the router to answer through the tunnel');
      daemon.ok(['network', 'set', TENANT, 'tunnel.far.id=8']);
      expect(sh(`ip -d link show ${TENANT}-far-0`)).toContain('vxlan id 8 ');
      daemon.ok(['network', 'unset', TENANT, 'tunnel.far.protocol']);
      expect(ports()).not.toContain('far');
      expect(() => sh(`ip link show ${TENANT}-far-0 2>/dev/null`)).toThrow();
    } finally {
      sh(`ip netns delete ${far}`);
      await daemon.dispose();
    }
  });

  test('only members with the role for it are gateways, and the former ones stay until they are', async () => {
    const hosts = ['one', 'two', 'three'].map((name) => stack.addHost(name));
    const drivers = hosts.map(
      (host, at) =>
        new OvnDriver({
          ...{ northbound: () => ({ addresses: stack.northbound }), openVSwitch: () => ({ addresses: host }) },
          integrationBridge: () => 'br-int',
          ...{ owner: () => 'roles', memberId: () => at + 1, macSeed: () => 'roles' },
        }),
    );
    const config = { 'ipv4.address': '10.1.0.1/24', 'volatile.network.ipv4.address': '192.0.2.9', network: 'up' };
    const uplink = { id: 1, name: 'up', type: 'physical', config: { parent: 'rolesup0', 'ipv4.gateway': '192.0.2.1/24' } };
    const follow = async (at: number, gateways: readonly number[]): Promise<string> => {
      const overlay = { uplink, acls: [], loadBalancers: [], peers: [], members: [1, 2, 3], ...(gateways.length > 0 ? { gateways } : {}) };
      await drivers[at]?.converge({ id: 9, project: 'default', name: 'n', config, overlay }, []);
      return stack.nbctl('--bare', '--columns=chassis_name', 'list', 'ha_chassis').split(/\s+/).filter(Boolean).toSorted().join();
    };
    execFileSync('ip', ['tuntap', 'add', 'dev', 'rolesup0', 'mode', 'tap']);
    try {
      for (const at of [0, 1]) await follow(at, []);
      expect(await follow(0, [3])).toBe('one,two');
      expect(await follow(2, [3])).toBe('three');
      expect(await follow(0, [3])).toBe('three');
      expect(await follow(0, [])).toBe('one,three');
      // Who finds nothing to change writes nothing: every other member would compare the network again.
      const content = (): string => stack.nbctl('--bare', '--columns=name,external_ids', 'list', 'logical_switch');
      const before = content();
      for (const at of [2, 0]) await follow(at, []);
      expect(content()).toBe(before);
      // A member without a way to the uplink is no gateway.
      uplink.config.parent = 'none';
      expect(await follow(0, [])).toBe('three');
      await drivers[0]?.remove({ id: 9, name: 'n' });
    } finally {
      for (const driver of drivers) driver.close();
      execFileSync('ip', ['link', 'delete', 'rolesup0']);
    }
  });

  test('access lists are followed by themselves, and leave what a comparison of the whole network would', async () => {
    const driver = new OvnDriver({
      ...{ northbound: () => ({ addresses: stack.northbound }), openVSwitch: () => ({ addresses: stack.openVSwitch }) },
      integrationBridge: () => 'br-int',
      ...{ owner: () => 'lists', memberId: () => 1, macSeed: () => 'lists' },
    });
    const nic = { instanceKey: 'c1', dnsName: 'c1', device: 'eth0', ipv4: undefined, ipv6: undefined, hwaddr: '10:66:6a:00:00:01' };
    const config = { 'ipv4.address': '10.1.0.1/24', network: 'none', 'security.acls': 'web' };
    const blocked = { id: 3, name: 'blocked', addresses: ['10.2.0.1-10.2.0.3', 'fd00::/64'] };
    const withRule = (source: string): NetworkSpec => {
      const rule = { action: 'allow', source, state: 'enabled' };
      const acls = [
        { id: 1, name: 'web', ingress: [rule], egress: [], sets: source === '$blocked' ? [blocked] : [] },
        { id: 2, name: 'db', ingress: [], egress: [] },
      ];
      const overlay = { uplink: undefined, acls, loadBalancers: [], peers: [], members: [1] };
      return { id: 8, project: 'default', name: 'n', config, overlay };
    };
    const content = (): string => stack.nbctl('--bare', '--columns=name,external_ids', 'list', 'logical_switch');
    try {
      expect(await driver.applyAcls(withRule('10.1.0.9'))).toBe(false);
      await driver.converge(withRule('10.1.0.9'), [nic]);
      for (const [source, groups] of [
        ['db', ['incus_net8_acl1', 'incus_net8_acl2']],
        ['10.1.0.8', ['incus_net8_acl1']],
      ] as const) {
        expect(await driver.applyAcls(withRule(source))).toBe(true);
        expect(
          stack
            .names()
            .filter((name) => name.includes('_acl'))
            .toSorted(),
        ).toEqual(groups);
        expect(stack.nbctl('--bare', '--columns=match', 'list', 'acl')).toContain(source === 'db' ? '@incus_net8_acl2' : source);
        const before = content();
        await driver.applyRules(withRule(source), [nic]);
        expect(content()).toBe(before);
      }
      await driver.applyAcls(withRule('$blocked'));
      expect(stack.nbctl('--bare', '--columns=match', 'list', 'acl')).toContain('ip4.src == $incus_net8_set3_ip4');
      expect(stack.nbctl('--bare', '--columns=addresses', 'list', 'address_set', 'incus_net8_set3_ip4').trim()).toBe(
        '10.2.0.1/32 10.2.0.2/31',
      );
      await driver.remove({ id: 8, name: 'n' });
      expect(stack.nbctl('--bare', '--columns=name', 'list', 'address_set')).not.toContain('incus_net8');
    } finally {
      driver.close();
    }
  });

  test('what others change and what is lost is put right', async () => {
    const daemon = await startDaemon('ours');
    const create = ['network', 'create', TENANT, '--type=ovn', 'ipv4.address=10.118.0.1/24', ...WITHOUT_NAT];
    try {
      daemon.ok(create);
      const whole = stack.names();
      const router = stack.nbctl('--bare', '--columns=name', 'list', 'logical_router').trim();
      stack.nbctl('lr-nat-del', router);
      await until(() => stack.nbctl('lr-nat-list', router).includes('10.118.0.0/24'), 10_000, 'the NAT rule to come back');
      execFileSync('ip', ['link', 'add', 'ovnxt0', 'type', 'veth', 'peer', 'name', 'ovnxt1']);
      daemon.ok(['network', 'set', TENANT, 'bridge.external_interfaces=ovnxt0']);
      expect(stack.vsctl('list-ports', 'br-int')).toContain('ovnxt0');
      daemon.ok(['network', 'unset', TENANT, 'bridge.external_interfaces']);
      expect(stack.vsctl('list-ports', 'br-int')).not.toContain('ovnxt0');
      execFileSync('ip', ['link', 'delete', 'ovnxt0']);
      await stack.lose();
      await until(() => stack.names().length === whole.length, 20_000, 'the lost database to be filled again');
    } finally {
      await daemon.dispose();
    }
    expect(stack.names()).toEqual([]);
  });
});
