import { expect, test } from '@jest/globals';
import type { NodeRecord } from '@incus/db/repositories/nodes.repository.js';
import { requireKnownToMembers } from './newer-keys.js';

const node = { id: 2, name: 'two' } as NodeRecord;
/** @param answers The extensions of the one other member; none when it is silent. */
const peers = (...answers: readonly string[][]): Parameters<typeof requireKnownToMembers>[0] => ({
  others: () => [node],
  askAll: async () => answers.map((api_extensions) => ({ node, value: { api_extensions } as never })),
});

test.each([
  ['authorization.scriptlet', 'authorization_scriptlet'],
  ['restricted.images.servers', 'projects_restricted_image_servers'],
  ['restricted.storage-pools.access', 'projects_restricted_storage_pool_access'],
  ['restricted.virtual-machines.nesting', 'projects_restricted_virtual_machines_nesting'],
  ['raw.apparmor', 'instance_limits_cpu_topology'],
  ['instances.vm.cpu.aarch64.flags', 'clustering_groups_vm_cpu_definition'],
])('%s is refused while a member is silent or too old to enforce it', async (key, extension) => {
  const after = { [key]: 'set' };
  await expect(requireKnownToMembers(peers(), {}, after)).rejects.toThrow('member "two" does not answer');
  await expect(requireKnownToMembers(peers(['x_auth']), {}, after)).rejects.toThrow('member "two" would not enforce it');
  await expect(requireKnownToMembers(peers([extension]), {}, after)).resolves.toBeUndefined();
  await expect(requireKnownToMembers(peers(), after, { ...after, 'user.a': '1' })).resolves.toBeUndefined();
});

test('limits.cpu needs every member only for its first topology', async () => {
  const change = (before: string, after: string): Promise<void> =>
    requireKnownToMembers(peers([]), { 'limits.cpu': before }, { 'limits.cpu': after });
  await expect(change('2', 'cores=2')).rejects.toThrow('Cannot set a CPU topology in limits.cpu');
  await expect(change('cores=2', 'cores=4')).resolves.toBeUndefined();
  await expect(change('', '0-3')).resolves.toBeUndefined();
});

test.each(['attached', 'wwn'])('%s needs every member for each disk that gets it, but not for a NIC', async (option) => {
  const add = (type: string, ...extensions: string[]): Promise<void> => {
    const before = { one: { type, [option]: 'a' } };
    return requireKnownToMembers(peers(extensions), {}, {}, { before, after: { one: { type, [option]: 'b' }, two: before.one } });
  };
  await expect(add('disk')).rejects.toThrow(`Cannot set ${option} of disk "two"`);
  await expect(add('disk', `disk_${option}`)).resolves.toBeUndefined();
  await expect(add('nic')).resolves.toBeUndefined();
});
