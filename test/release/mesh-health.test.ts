import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { HealthFinding, HealthReport } from '@incus/api/cluster/health.js';
import type { MeshEnd } from '@incus/api/networks/mesh-state.js';
import { MeshPair } from '../fixtures/mesh-pair.js';
import { until } from '../fixtures/until.js';

/** What `incus cluster health` says about real tunnels, on a network whose ACL allows nothing. */

jest.setTimeout(300_000);
let mesh: MeshPair;

const findings = (): HealthFinding[] =>
  (JSON.parse(mesh.pair.ok('query', '/1.0/x-health')) as HealthReport).findings.filter(({ check }) => check === 'mesh');

const reaches = (): object[] => (JSON.parse(mesh.pair.ok('query', '/1.0/x-health/meshes')) as MeshEnd[]).map((end) => end.reaches);

const untilHealthy = (): Promise<void> => until(() => findings().length === 0, 30_000, 'the mesh to be healthy');

function onHost(member: 'm1' | 'm2', script: string): void {
  expect(mesh.onHost(member, script)).toMatchObject({ status: 0, stderr: '' });
}

/** Loses packets where no host firewall has them, as a switch would. */
function findingsWhileLosing(packets: string): HealthFinding[] {
  onHost('m2', `nft 'table netdev lossy { chain c { type filter hook ingress device eth0 priority 0; ${packets} drop; }; }'`);
  try {
    return findings();
  } finally {
    onHost('m2', 'nft delete table netdev lossy');
  }
}

beforeAll(async () => {
  mesh = await MeshPair.start('ipv4.address=10.77.0.1/24', 'ipv6.address=fd42:77::1/64', 'raw.dnsmasq=no-resolv');
  mesh.pair.ok('network', 'acl', 'create', 'nothing');
  mesh.pair.ok('network', 'set', 'net0', 'security.acls=nothing');
  await untilHealthy();
});
afterAll(() => mesh.dispose());

test("a member's firewall is named with a command that opens the port", async () => {
  onHost('m2', `nft 'table inet own { chain input { type filter hook input priority 0; udp dport 1000-9999 drop; }; }'`);
  const found = findings();
  expect(found).toMatchObject([{ member: 'm2', severity: 'critical', message: expect.stringMatching(/"m1".*"inet own input".*4789/) }]);
  expect(reaches()).toEqual([{ m2: 'underlay' }, { m1: 'underlay' }]);
  onHost('m2', found[0]?.commands.join('\n') ?? '');
  await untilHealthy();
  expect(reaches()).toEqual([{ m2: 'full' }, { m1: 'full' }]);
  onHost('m2', 'nft delete table inet own');
});

test('a blocked port, a lost path and a small MTU between the members are told apart', () => {
  expect(findingsWhileLosing('udp dport 4789')).toMatchObject([{ message: expect.stringContaining('UDP port 4789 seems to be blocked') }]);
  expect(findingsWhileLosing('ip protocol { udp, icmp }')).toMatchObject([
    { message: expect.stringContaining('outside the tunnel either') },
  ]);
  expect(findingsWhileLosing('udp length > 1400')).toMatchObject([{ message: expect.stringContaining('Packets of 1450 bytes are lost') }]);
});

test('a network with IPv6 alone is probed', async () => {
  mesh.pair.ok('network', 'set', 'net0', 'ipv4.address=none');
  await untilHealthy();
  expect(findingsWhileLosing('udp length > 1400')).toMatchObject([{ message: expect.stringContaining('Packets of 1450 bytes are lost') }]);
});

test('an MTU above that of the underlay is reported once', () => {
  mesh.pair.ok('network', 'set', 'net0', 'bridge.mtu=1500');
  expect(findings()).toMatchObject([{ severity: 'warning', commands: ['incus network unset net0 bridge.mtu'] }]);
});
