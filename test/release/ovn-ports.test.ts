import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { TestDaemon } from '../fixtures/daemon.js';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { launchOnOvn, startOvnDaemon, UPLINK } from '../fixtures/ovn-daemon.js';
import { ovnMissing, OvnStack } from '../fixtures/ovn-stack.js';
import { describeUnless } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';

/** What the options of interfaces and uplinks do to packets in a real OVN. Needs root and Debian's packages of OVN. */

jest.setTimeout(180_000);

const [A, B, B6, HOST] = ['10.118.0.11', '10.118.0.12', 'fd42:118::12', '10.117.5.1'];
const NAT = 'ipv4.nat=true ipv6.address=none';

let stack: OvnStack;
let daemon: TestDaemon;
let pidOfA = 0;

const ok = (line: string): string => daemon.ok(line.split(' '));
const refusal = (line: string): string => daemon.incus(line.split(' ')).stderr;
const sh = (script: string): string => execFileSync('sh', ['-ec', script], { encoding: 'utf8' });
const inside = (name: string, script: string): string => daemon.ok(['exec', name, '--', 'sh', '-ec', script]);
const pings = (words: string): boolean => daemon.incus(`exec a -- ping -c1 -W1 ${words}`.split(' ')).status === 0;
const answered = (words: string): Promise<void> => until(() => pings(words), 5_000, `an answer to ping ${words}`);
const unanswered = (words: string): Promise<void> => until(() => !pings(words), 5_000, `silence after ping ${words}`);
const hostReaches = (address: string): Promise<void> =>
  until(() => spawnSync('ping', ['-c1', '-W1', address]).status === 0, 5_000, `an answer from ${address}`);
const column = (table: string, name: string): string => stack.nbctl('--bare', `--columns=${name}`, 'list', table).trim();
const setA = (options: string): string => ok(`config device set a eth0 ${options}`);

describeUnless(ovnMissing())('ports of OVN', () => {
  beforeAll(async () => {
    stack = await OvnStack.start();
    await networkedBusyboxImage(stack.dir);
    daemon = await startOvnDaemon(stack, stack.dir);
    ok(`network set ${UPLINK} ipv4.routes=198.51.100.0/24`);
    ok('network create blue --type=ovn ipv4.address=10.118.0.1/24 ipv4.nat=true ipv6.address=fd42:118::1/64 ipv6.nat=true ipv6.ra=false');
    pidOfA = launchOnOvn(daemon, 'a', 'blue', [`ipv4.address=${A}`, 'ipv6.address=fd42:118::11']);
    launchOnOvn(daemon, 'b', 'blue', [`ipv4.address=${B}`, `ipv6.address=${B6}`]);
    const noProbes = 'echo 0 >/proc/sys/net/ipv6/conf/eth0/accept_dad';
    inside(
      'a',
      `${noProbes}; for one in fd42:118::11/64 fd42:118::99/64 10.118.0.99/24 198.51.100.9/32; do ip addr add $one dev eth0; done`,
    );
    inside('b', `${noProbes}; ip addr add ${B6}/64 dev eth0`);
  });
  afterAll(async () => {
    await daemon.dispose();
    await stack.stop();
  });

  test('a filtered interface sends with its own addresses only, family by family', async () => {
    /** Answers would not find their way back anyway: the receiver counts. */
    const arrives = (words: string): boolean => {
      const count = (): string => inside('b', "grep InEchos /proc/net/snmp6; awk '/^Icmp:/ { print $2 }' /proc/net/snmp");
      const before = count();
      pings(words);
      return count() !== before;
    };
    const [own4, own6, foreign4, foreign6] = [`-I ${A} ${B}`, `-I fd42:118::11 ${B6}`, `-I 10.118.0.99 ${B}`, `-I fd42:118::99 ${B6}`];
    for (const words of [own4, own6, foreign4, foreign6]) await answered(words);
    setA('security.ipv4_filtering=true');
    await until(() => !arrives(foreign4), 5_000, 'the filter of IPv4');
    for (const words of [own4, foreign6]) await answered(words);
    setA('security.ipv4_filtering=false security.ipv6_filtering=true');
    await until(() => !arrives(foreign6), 5_000, 'the filter of IPv6');
    for (const words of [own6, foreign4]) await answered(words);
    setA('security.ipv6_filtering=false');
    const macOf = (name: string): string => ok(`config get ${name} volatile.eth0.hwaddr`).trim();
    inside('a', `ip link set eth0 address 02:00:00:00:00:99; arp -s ${B} ${macOf('b')}`);
    await until(() => arrives(own4), 5_000, 'a packet from a foreign MAC address');
    setA('security.mac_filtering=true');
    await until(() => !arrives(own4), 5_000, 'the filter of MAC addresses');
    inside('a', `ip link set eth0 address ${macOf('a')}`);
    await answered(own4);
    expect(refusal('config device set a eth0 security.promiscuous=true')).toContain('Cannot use "security.mac_filtering"');
  });

  test('an external route leads to one interface, and the router drops its addresses once it is gone', async () => {
    const route = (name: string, subnet: string): string => refusal(`config device set ${name} eth0 ipv4.routes.external=${subnet}`);
    expect(route('a', '203.0.113.0/28')).toContain('in its routes');
    expect(route('a', '198.51.100.0/24')).toContain('too large');
    setA('ipv4.routes.external=198.51.100.8/30 security.ipv4_filtering=true');
    await hostReaches('198.51.100.9');
    await answered('-I 198.51.100.9 10.118.0.1');
    expect(route('b', '198.51.100.9/32')).toContain('overlaps with another network or NIC');
    expect(ok('query /internal/debug/bgp')).toContain('198.51.100.8/30');
    setA('ipv4.routes.external= security.ipv4_filtering=');
    expect(column('address_set', 'addresses')).not.toContain('198.51.100');
  });

  test('an interface is seen outside with the address of a forward', async () => {
    expect(refusal('config device set a eth0 ipv4.address.external=10.117.5.70')).toContain('is not a network forward');
    ok(`network forward create blue 10.117.5.70 target_address=${A}`);
    await hostReaches('10.117.5.70');
    const heard = (name: string, place: string): string => daemon.incus(`exec ${name} -- timeout 2 nc ${place}`.split(' ')).stdout.trim();
    await until(() => heard('b', '10.117.5.70 90') === 'a', 5_000, 'the forward to answer inside');
    const mirror = spawn('socat', [`TCP4-LISTEN:91,bind=${HOST},fork,reuseaddr`, 'SYSTEM:echo $SOCAT_PEERADDR']);
    try {
      setA('ipv4.address.external=10.117.5.70');
      await until(() => heard('a', `${HOST} 91`) === '10.117.5.70', 5_000, 'a connection from that address');
      await until(() => heard('b', `${HOST} 91`) === '10.117.5.10', 5_000, 'a connection from the address of the network');
    } finally {
      mirror.kill();
    }
    expect(refusal('network forward delete blue 10.117.5.70')).toContain('device "eth0" of instance "a"');
    setA('ipv4.address.external=');
    expect(stack.nbctl('find', 'nat', 'type=snat')).not.toContain('10.117.5.70');
  });

  test('limits drop what is too much, and a pulled cable everything', async () => {
    expect(refusal('config device set a eth0 limits.max=5bit')).toContain('Must be between');
    for (const [option, undone] of [
      ['limits.egress=1kbit', 'limits.egress='],
      ['limits.ingress=1kbit', 'limits.ingress='],
      ['connected=false', 'connected='],
    ] as const) {
      setA(option);
      await unanswered(`-s 1300 ${B}`);
      setA(undone);
      await answered(`-s 1300 ${B}`);
    }
  });

  test('a nested interface is a VLAN of its carrier', async () => {
    ok('config device add a inner nic network=blue nested=eth0 vlan=7 hwaddr=02:00:00:00:00:07 ipv4.address=10.118.0.7');
    // The kernel may lack VLAN interfaces: the ARP request for the router is made here.
    const isAnswered = (vlan: number): boolean => {
      const input = Buffer.from(
        `ffffffffffff0200000000078100000${vlan}080600010800060400010200000000070a7600070000000000000a760001`,
        'hex',
      );
      const heard = execFileSync('nsenter', ['-t', String(pidOfA), '-n', 'socat', '-', 'INTERFACE:eth0'], { input });
      return heard.toString('hex').includes('0a7600010200000000070a760007');
    };
    await until(() => isAnswered(7), 5_000, 'the answer of the router');
    expect(isAnswered(8)).toBe(false);
  });

  test('a load balancer leaves out a backend that does not answer, also one that came later', async () => {
    const balancer = (verb: string, rest: string): string => ok(`network load-balancer ${verb} blue 10.117.5.71 ${rest}`);
    const checks = ['interval', 'timeout', 'failure_count', 'success_count'].map((key) => `healthcheck.${key}=1`);
    balancer('create', `healthcheck=true ${checks.join(' ')}`);
    balancer('backend add', `good ${B} 90`);
    balancer('backend add', 'deaf 10.118.0.13 91');
    balancer('port add', 'tcp 80 good,deaf');
    launchOnOvn(daemon, 'c', 'blue', ['ipv4.address=10.118.0.13']);
    const state = (): string => ok('query /1.0/networks/blue/load-balancers/10.117.5.71/state');
    await until(() => /"good"[^}]*online/.test(state()) && /"deaf"[^}]*offline/.test(state()), 10_000, 'the health of both');
    const calls = 'for i in $(seq 12); do echo | timeout 2 busybox nc 10.117.5.71 80 2>&1 || echo failed; done';
    await until(() => sh(calls) === 'b\n'.repeat(12), 10_000, 'all connections to reach the good one');
    expect(ok('network list-allocations')).toMatch(/10\.117\.5\.71\/32.*network-load-balancer/);
    expect(ok('query /internal/debug/bgp')).toMatch(/"10\.117\.5\.71\/32"/);
    expect(ok(`network list-leases ${UPLINK}`)).toMatch(/default-blue\.uplink.*10\.117\.5\.10/);
  });

  test('a copy does not take the address of its original, and a renamed instance keeps its port', () => {
    ok('copy b twin');
    const addresses = (): string[] => column('logical_switch_port', 'addresses').split(/\s+/).toSorted();
    const before = addresses();
    expect(before.filter((address) => address === B || address === B6)).toEqual([B, B6]);
    ok('rename twin other');
    expect(addresses()).toEqual(before);
    ok('network set blue dns.search=example.org');
    expect(addresses()).toEqual(before);
  });

  test("a project's network of the same name is a different one, and as a peer learns new routes", async () => {
    ok('project create team -c features.networks=true -c features.profiles=false -c features.images=false');
    ok(`network create blue ipv4.address=10.119.0.1/24 ${NAT} --project team`);
    ok('init --empty guest --network blue --project team');
    ok('network peer create blue there team/blue');
    ok('network peer create blue back default/blue --project team');
    expect(column('dns', 'records').match(/\S*guest\S+/g)).toEqual(['2.0.119.10.in-addr.arpa=guest.incus', 'guest.incus=10.119.0.2']);
    setA('ipv4.routes=198.51.100.9/32');
    await answered('-I 198.51.100.9 10.119.0.1');
  });

  test('a bridge of Open vSwitch is an uplink, with routes for anycast and a fixed MAC address of its gateway', async () => {
    stack.vsctl('add-br', 'ovsup0', '--', 'set', 'bridge', 'ovsup0', 'datapath_type=netdev');
    sh('ip addr add 192.0.2.1/24 dev ovsup0; ip link set ovsup0 up');
    ok('network create wan --type=physical parent=ovsup0 ipv4.gateway=192.0.2.1/24 ipv4.ovn.ranges=192.0.2.10-192.0.2.19');
    const hwaddr = sh('cat /sys/class/net/ovsup0/address').trim();
    ok(`network set wan ipv4.routes=203.0.113.0/24 ovn.ingress_mode=routed ipv4.gateway.hwaddr=${hwaddr}`);
    const direct = '--type=ovn network=wan ipv4.address=203.0.113.1/26 ipv6.address=none';
    ok(`network create one ${direct}`);
    await hostReaches('192.0.2.10');
    expect(column('static_mac_binding', 'mac')).toBe(hwaddr);
    expect(refusal(`network create two ${direct}`)).toContain('overlaps');
    const hidden = `network create three --type=ovn network=wan ipv4.address=10.120.0.1/24 ${NAT} ipv4.nat.address=`;
    expect(refusal(`${hidden}203.0.113.5`)).toContain('NAT address "203.0.113.5" overlaps');
    expect(refusal(`${hidden}198.51.100.5`)).toContain('in its routes');
    ok(`${hidden}203.0.113.200`);
    for (const prefix of ['203.0.113.0/26', '203.0.113.200/32']) expect(ok('query /internal/debug/bgp')).toContain(prefix);
    ok('network set wan ipv4.routes.anycast=true');
    ok(`network create two ${direct}`);
    expect(ok('network list-leases wan')).toContain('default-two.uplink');
    for (const name of ['one', 'two', 'three', 'wan']) ok(`network delete ${name}`);
    expect(column('static_mac_binding', 'mac')).toBe('');
    expect(stack.vsctl('get', 'open', '.', 'external_ids')).not.toContain('wan');
    expect(stack.vsctl('list-br')).toContain('ovsup0');
  });

  test('keys for DHCP, advertisements and multicast reach OVN', () => {
    expect(column('logical_router_port', 'ipv6_ra_configs')).not.toContain('address_mode');
    ok('network set blue ipv6.ra=true ipv4.dhcp.gateway=10.118.0.12 bridge.multicast_snooping=true bridge.multicast_relay=true');
    expect(column('logical_router_port', 'ipv6_ra_configs')).toContain('address_mode');
    expect(column('dhcp_options', 'options')).toContain('router=10.118.0.12');
    expect(column('logical_switch', 'other_config')).toBe('mcast_snoop=true');
    expect(column('logical_router', 'options')).toContain('mcast_relay=true');
  });

  test('a container keeps its link when the switch writes back the flags that it read before the link was up', async () => {
    const isUp = (): boolean => /[<,]UP[,>]/.test(spawnSync('ip', ['link', 'show', 'late0'], { encoding: 'utf8' }).stdout);
    ok('create box late --network blue --device eth0,host_name=late0');
    const resume = stack.pauseSwitch();
    const started = daemon.incusInBackground(['start', 'late']);
    try {
      await until(isUp, 10_000, 'the interface');
      sh('ip link set late0 down');
    } finally {
      resume();
    }
    expect([await started, isUp()]).toEqual([0, true]);
    ok('delete --force late');
  });

  test('an interface that the host itself uses is refused as uplink', () => {
    sh('ip tuntap add dev ownup0 mode tap; ip addr add 10.121.0.2/24 dev ownup0');
    try {
      ok('network create own --type=physical parent=ownup0 ipv4.gateway=10.121.0.1/24 ipv4.ovn.ranges=10.121.0.10-10.121.0.19');
      expect(refusal(`network create four --type=ovn network=own ipv4.address=10.120.0.1/24 ${NAT}`)).toContain('has IP addresses');
    } finally {
      sh('ip link delete ownup0');
    }
  });
});
