import { expect, test } from '@jest/globals';
import type { IncusClient } from '@incus/client/incus-client.js';
import { ApiError } from '@incus/client/api-error.js';
import { requireProject } from '../../cli/known-project.js';
import { filtered, namesRemote } from './filters.js';

const networks = [
  { name: 'br0', managed: true, status: 'Created', description: 'the first one', config: { 'ipv4.nat': 'true', 'user.env': 'prod' } },
  { name: 'br1', managed: true, status: 'Pending', description: '', config: { 'user.env_before': 'prod', 'user.env': 'prod-old' } },
  { name: 'eth0', managed: false, status: '', description: '', config: null },
];

test.each([
  ['br', 'br0 br1'],
  ['br0|th0', 'br0'],
  ['name=br0,eth0', 'br0 eth0'],
  ['managed=false', 'eth0'],
  ['state=pending', 'br1'],
  ['description=the first one', 'br0'],
  ['description=x or name eq br1', ''],
  ['description=', 'br1 eth0'],
  ['user.env=prod', 'br0'],
  ['u.env=prod', 'br0'],
  ['user.e=prod', ''],
  ['u.env_b=prod', ''],
  ['user.env=prod|test', 'br0'],
  ['user.env=prod-old,test', 'br1'],
  ['config.ipv4.nat=true', 'br0'],
  ['ipv4.nat=', 'br1 eth0'],
])('the filter "%s" chooses "%s"', (filter, names) => {
  expect(filtered(networks, [filter], 'Network').map(({ name }) => name)).toEqual(names.split(' ').filter(Boolean));
});

test('a colon names a remote only before the equals sign', () => {
  expect(['far:', 'far:user.a=b', 'ipv6=fd00::1', 'web'].map((argument) => namesRemote(argument))).toEqual([true, true, false, false]);
});

test('an empty list is an error only if its project does not exist', async () => {
  const answering = (status: number): IncusClient =>
    ({ project: 'wbe', get: () => Promise.reject(new ApiError(status, 'refused')) }) as unknown as IncusClient;
  await expect(requireProject(answering(404))).rejects.toThrow('Project "wbe" not found');
  await expect(requireProject(answering(403))).resolves.toBeUndefined();
});
