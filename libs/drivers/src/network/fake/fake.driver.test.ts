import { describe, expect, test } from '@jest/globals';
import { FakeNetworkDriver } from './fake.driver.js';
import { parseCidr, overlaps } from '../addresses/ip-address.js';
import { pickSubnet } from '../addresses/subnet-picker.js';

const nic = { instanceKey: 'web1', dnsName: 'web1', device: 'eth0', hwaddr: '10:66:6a:00:00:0a', ipv4: undefined, ipv6: undefined };

describe('fake network driver', () => {
  test('networks get different subnets; an update fills only what says auto', async () => {
    const driver = new FakeNetworkDriver();
    const first = await driver.fill('br0', {});
    await driver.converge({ id: 1, project: 'default', name: 'br0', config: first }, []);
    const second = await driver.fill('br1', { 'ipv6.address': 'none' });
    expect(first).toMatchObject({ 'ipv4.nat': 'true', 'ipv6.nat': 'true' });
    expect(second).not.toHaveProperty('ipv6.nat');
    expect(second['ipv4.address']).not.toBe(first['ipv4.address']);
    expect(await driver.resolveAuto('br0', { 'ipv6.address': 'auto' })).not.toHaveProperty('ipv4.address');
  });

  test('keeps reservations, shows state and refuses what the real one refuses', async () => {
    const driver = new FakeNetworkDriver();
    const network = { id: 1, project: 'default', name: 'br0', config: { 'ipv4.address': '10.1.2.1/24' } };
    await driver.converge(network, []);
    expect(await driver.reserve(network, { ...nic, pin: [4] })).toEqual({ ipv4: '10.1.2.2', ipv6: undefined });
    expect(await driver.reserve(network, { ...nic, instanceKey: 'web2', pin: [4] })).toEqual({ ipv4: '10.1.2.3', ipv6: undefined });
    expect(driver.running()[0]?.reservations.map((entry) => entry.instanceKey)).toEqual(['web1', 'web2']);
    expect((await driver.state({ name: 'br0' })).addresses).toEqual([
      { family: 'inet', address: '10.1.2.1', netmask: '24', scope: 'global' },
    ]);
    expect(() => driver.validate('br0', { 'bridge.mode': 'fan' })).toThrow('Invalid option');
    await driver.release(network, nic);
    await driver.remove(network);
    await expect(driver.state({ name: 'br0' })).rejects.toThrow('Network interface "br0" not found');
  });

  test('fails when a test injects a failure', async () => {
    const driver = new FakeNetworkDriver();
    driver.failures.converge = 'no room on the host';
    await expect(driver.converge({ id: 1, project: 'default', name: 'br0', config: {} }, [])).rejects.toThrow('no room on the host');
  });
});

describe('picking subnets', () => {
  test('skips subnets in use, and fails when none is free', () => {
    const used = ['10.0.0.0/9'].flatMap((text) => parseCidr(text) ?? []);
    let turn = 0;
    const picked = parseCidr(pickSubnet(4, used, (below) => (turn += 50) % below));
    expect(picked !== undefined && used.some((net) => overlaps(net, picked))).toBe(false);
    const all = ['10.0.0.0/8'].flatMap((text) => parseCidr(text) ?? []);
    expect(() => pickSubnet(4, all)).toThrow('Failed to automatically find an unused IPv4 subnet, manual configuration required');
  });
});
