import { mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { meshRuleset } from './mesh-firewall.js';
import { type MeshPlan, meshPlan } from './mesh-plan.js';
import { WireguardKey } from './wireguard-key.js';

const directory = mkdtempSync(join(tmpdir(), 'wireguard-'));
afterAll(() => rmSync(directory, { recursive: true }));

/** Of the first member. */
function planWith(keys: readonly string[], prefix = '192.0.2.'): MeshPlan {
  const members = keys.map((publicKey, at) => ({
    ...{ nodeId: at + 1, hwaddr: `02:49:4d:00:00:0${at + 1}`, ipv4: `10.0.0.25${at}`, ipv6: null },
    endpoint: { address: `${prefix}${at + 1}`, mtu: 1500, publicKey },
  }));
  const config = { 'ipv4.address': '10.0.0.1/24', 'mesh.encrypted': 'true' };
  return meshPlan({ id: 1, project: 'default', name: 'net0', config, mesh: { self: 1, members } });
}

test('the key is for root alone, and a damaged file counts as none', () => {
  const key = new WireguardKey(directory);
  expect(key.publicKey()).toBeUndefined();
  expect(key.renew()).toBe(key.publicKey());
  expect([key.directory, key.path].map((path) => statSync(path).mode & 0o777)).toEqual([0o700, 0o600]);
  // The example of RFC 7748.
  const base64 = (hex: string): string => Buffer.from(hex, 'hex').toString('base64');
  writeFileSync(key.path, base64('77076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c2a'));
  expect(key.publicKey()).toBe(base64('8520f0098930a754748b7ddcb43ef75a0dbf3a0d26381af4eba4a98eaa9b4e6a'));
  writeFileSync(key.path, '\0'.repeat(45));
  expect(key.publicKey()).toBeUndefined();
});

test('an encrypted network has no tunnel to or from a member without a key', () => {
  expect(planWith(['', 'b']).tunnel).toBeUndefined();
  const { tunnel } = planWith(['a', '', 'c', 'a']);
  expect([...(tunnel?.remotes ?? [])]).toEqual([[3, 'fe80::49:0:3']]);
  expect(tunnel?.wireguard?.peers).toMatchObject([{ publicKey: 'c', endpoint: '192.0.2.3' }]);
});

test('VXLAN is accepted only from the WireGuard interface', () => {
  const plan = planWith(['a', 'b']);
  const accepted = meshRuleset(plan).match(/udp dport 4789 .* accept/g);
  expect(accepted).toEqual([expect.stringContaining(`iifname "${plan.tunnel?.wireguard?.name}"`)]);
});

test('the MTU leaves room for both tunnels and the padding', () => {
  expect([planWith(['a']), planWith(['a'], '2001:db8::')].map(({ settings }) => settings.mtu)).toEqual([1370, 1338]);
});
