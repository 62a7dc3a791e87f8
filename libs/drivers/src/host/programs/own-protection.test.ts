import { expect, test } from '@jest/globals';
import { treesOfService } from './own-protection.js';

const inTrees = (path: string, ...trees: readonly string[]): string => trees.map((tree, id) => `${id}:${tree}:${path}\n`).join('');

test('with cgroup v2, programs leave the service in its one tree', () => {
  expect(treesOfService(inTrees('/incusd.service', '', 'name=systemd'), true)).toEqual(['/sys/fs/cgroup']);
});

test('on a hybrid host, they leave it in the trees of systemd and in those with weights', () => {
  const groups = inTrees('/system.slice/incusd.service', '', 'name=systemd', 'memory', 'cpuset', 'cpu,cpuacct', 'blkio');
  expect(treesOfService(groups, false)).toEqual(['unified', 'systemd', 'cpu,cpuacct', 'blkio'].map((tree) => `/sys/fs/cgroup/${tree}`));
});

test('they stay where they are if the daemon was started by hand', () => {
  expect(treesOfService(inTrees('/user.slice/session-1.scope', '', 'name=systemd'), false)).toEqual([]);
});
