import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { NetworkAcl, NetworkAclPut } from '@incus/api/networks/network-acl.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import { listFilteredInstances } from '@incus/db/repositories/networks/nic-filters.repository.js';
import type { FakeNetworkDriver } from '@incus/drivers/network/fake/fake.driver.js';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { type NetworkDrivers, NetworkDriversOf } from '../network-drivers.port.js';
import { checkedAcl } from './acl-checks.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

/** Codes of network types in the database. */
const [BRIDGE, OVN] = [0, 3];
const PLAIN = { 'security.mac_filtering': '' };
const ALLOW = { action: 'allow', state: 'enabled' };
const create = (name: string, content: object = {}): Promise<never> => slice.ok('POST', '/1.0/network-acls', { name, ...content });
const get = async (name: string): Promise<NetworkAcl> => slice.ok('GET', `/1.0/network-acls/${name}`);
const refusal = async (...request: Parameters<DaemonSlice['ask']>): Promise<[number, string]> => {
  const { status, error } = await slice.ask(...request);
  return [status, error];
};

describe('an ACL', () => {
  test('is created, shown with normalized rules, renamed and deleted', async () => {
    const rule = { ...ALLOW, protocol: ' tcp', destination_port: '22, 80-81', description: '' };
    await create('plain', { ingress: [rule], description: 'd' });
    expect(await get('plain')).toEqual({
      name: 'plain',
      description: 'd',
      egress: [],
      ingress: [{ action: 'allow', protocol: 'tcp', destination_port: '22,80-81', state: 'enabled' }],
      config: {},
      used_by: [],
      project: 'default',
    });
    await slice.ok('POST', '/1.0/network-acls/plain', { name: 'other' });
    await slice.ok('DELETE', '/1.0/network-acls/other');
    expect(slice.actions().filter((action) => action.startsWith('network-acl'))).toEqual([
      'network-acl-created /1.0/network-acls/plain',
      'network-acl-renamed /1.0/network-acls/other',
      'network-acl-deleted /1.0/network-acls/other',
    ]);
  });

  test('other ACLs are looked up only when a rule names them', () => {
    const asked: string[] = [];
    const isKnown = (name: string): boolean => asked.push(name) > 0;
    const rule = { ...ALLOW, source: '10.0.0.1,friends' } as NetworkAclPut['ingress'][number];
    checkedAcl({ description: '', config: {}, ingress: [ALLOW as typeof rule, rule], egress: [] }, isKnown);
    expect(asked).toEqual(['friends']);
  });

  test('a patch merges configuration and replaces rules and description', async () => {
    await create('patched', { ingress: [ALLOW], description: 'd', config: { 'user.a': '1' } });
    await slice.ok('PATCH', '/1.0/network-acls/patched', { config: { 'user.b': '2' } });
    expect(await get('patched')).toMatchObject({ description: '', ingress: [], config: { 'user.a': '1', 'user.b': '2' } });
  });

  test.each([
    [{ name: '192.168.1.1' }, undefined],
    [{ name: '@x' }, "Name cannot start with reserved character '@'"],
    [{ name: 'x', config: { foo: 'bar' } }, 'Invalid config option "foo"'],
    [
      { name: 'x', ingress: [{ action: 'accept', state: 'enabled' }] },
      'Invalid ingress rule 0: Action must be one of: allow, allow-stateless, drop, reject',
    ],
    [{ name: 'x', ingress: [{ ...ALLOW, source: 'foo' }] }, 'Invalid ingress rule 0: Invalid Source: Invalid subject "foo"'],
    [{ name: 'x', egress: [{ ...ALLOW, source: '@internal' }] }, undefined],
    [{ name: 'x', egress: [{ ...ALLOW, destination_port: '80' }] }, undefined],
    [{ name: 'x', egress: [{ ...ALLOW, protocol: 'tcp', destination_port: '99999' }] }, undefined],
    [{ name: 'x', egress: [{ ...ALLOW, protocol: 'icmp6', destination: '10.0.0.1' }] }, undefined],
    [{ name: 'x', egress: [{ ...ALLOW, source: 'fd42::1', destination: '10.0.0.1' }] }, undefined],
    [{ name: 'x', egress: [ALLOW, ALLOW] }, 'Duplicate of egress rule 0'],
  ])('%j is refused', async (post, error) => {
    const [status, said] = await refusal('POST', '/1.0/network-acls', post);
    expect([status, error ?? said]).toEqual([400, said]);
  });
});

describe('the users of an ACL', () => {
  const networks = (): FakeNetworkDriver =>
    slice.get<NetworkDrivers>(NetworkDriversOf.token as never).get('bridge') as unknown as FakeNetworkDriver;
  const done = async (answer: Promise<Answer>): Promise<void> => expect(await slice.outcome(await answer)).toBe('');

  beforeAll(async () => {
    await create('web');
    await slice.ok('POST', '/1.0/networks', { name: 'br0', config: { 'ipv4.address': '10.1.2.1/24', 'security.acls': 'web' } });
    const eth0 = { type: 'nic', network: 'br0', 'security.acls': 'web', 'security.port_isolation': 'true' };
    await done(slice.ask('POST', '/1.0/instances', { name: 'c1', source: { type: 'none' }, devices: { eth0 } }));
    await done(slice.ask('PUT', '/1.0/instances/c1/state', { action: 'start' }));
  });

  test('are listed, and prevent its deletion', async () => {
    expect((await get('web')).used_by).toEqual(['/1.0/networks/br0', '/1.0/instances/c1']);
    expect(await refusal('DELETE', '/1.0/network-acls/web')).toEqual([400, 'Cannot delete an ACL that is in use']);
    expect(await refusal('POST', '/1.0/network-acls/web', { name: 'x' })).toEqual([400, 'Cannot rename an ACL that is in use']);
  });

  test('get its changes, both networks and running instances', async () => {
    await slice.ok('PUT', '/1.0/network-acls/web', { ingress: [{ ...ALLOW, source: '10.0.0.1' }] });
    const up = networks()
      .running()
      .find(({ spec }) => spec.name === 'br0');
    expect(up?.spec.acls?.[0]?.ingress).toEqual([{ ...ALLOW, source: '10.0.0.1' }]);
    const id = slice.store.readNow((view) => view.get<{ id: number }>('SELECT id FROM instances'))?.id ?? 0;
    const [nic] = slice.get(InstanceRuntime).applied(id)?.nics ?? [];
    expect(nic?.isolated).toBe(true);
    expect(nic?.rules?.acl?.rules.map(({ rule }) => rule.source)).toEqual(['10.0.0.1']);
  });

  test('need rules in the host firewall if their NIC is on a bridge, also through a profile', async () => {
    const eth1 = { type: 'nic', network: 'br0', 'security.mac_filtering': 'true' };
    await slice.ok('POST', '/1.0/profiles', { name: 'filtered', devices: { eth1 } });
    await done(slice.ask('POST', '/1.0/instances', { name: 'c2', source: { type: 'none' }, profiles: ['default', 'filtered'] }));
    await done(slice.ask('POST', '/1.0/instances', { name: 'c3', source: { type: 'none' }, devices: { eth1: { ...eth1, ...PLAIN } } }));
    const concerned = (): string[] =>
      slice.store.readNow((view) => listFilteredInstances(view, 1).flatMap((id) => findInstanceById(view, id)?.name ?? []));
    const setType = (type: number): Promise<unknown> =>
      slice.store.transaction(async (tx) => tx.run("UPDATE networks SET type = ? WHERE name = 'br0'", type));
    expect(concerned().toSorted()).toEqual(['c1', 'c2']);
    await setType(OVN);
    expect(concerned()).toEqual([]);
    await setType(BRIDGE);
  });

  test('cannot get rules that a bridge does not support', async () => {
    const [status, error] = await refusal('PUT', '/1.0/network-acls/web', { ingress: [{ ...ALLOW, source: '@external' }] });
    expect([status, error]).toEqual([400, 'Unsupported nftables subject "@external"']);
  });

  test('can name only existing ACLs', async () => {
    const missing = await refusal('PATCH', '/1.0/networks/br0', { config: { 'security.acls': 'web,none' } });
    expect(missing).toEqual([400, 'Network ACL "none" does not exist']);
    const devices = { eth0: { type: 'nic', network: 'br0', 'security.acls': 'none' } };
    const [status, error] = await refusal('POST', '/1.0/profiles', { name: 'p', devices });
    expect(status).toBe(400);
    expect(error).toContain('Network ACL "none" does not exist');
  });
});
