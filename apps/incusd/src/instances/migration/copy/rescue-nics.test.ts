import { expect, test } from '@jest/globals';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { failoverName } from '../../../protection/replication/core/volume-trees.js';
import type { CopySource } from './copy-source.js';
import { rescueNics } from './rescue-nics.js';

const FAILOVER = failoverName('2026-01-01T00:00:00.000Z');
const DYNAMIC = { eth0: { type: 'nic', network: 'net0' } };
const STATIC = { eth0: { ...DYNAMIC.eth0, 'ipv4.address': '10.50.0.10' } };

test.each<[string, string, DevicesMap, DevicesMap, DevicesMap]>([
  ['of a failover snapshot leaves the address to its instance', FAILOVER, STATIC, STATIC, DYNAMIC],
  ['of a different snapshot keeps the address', 'failover-test', STATIC, {}, {}],
  ['keeps an address that the instance has given up', FAILOVER, DYNAMIC, {}, {}],
  ['keeps a NIC that the request changes', FAILOVER, STATIC, { eth0: { type: 'none' } }, {}],
])('the copy %s', (_title, name, expandedDevices, devices, changed) => {
  const source = { instance: { expandedDevices }, snapshot: { name, devices: STATIC } } as unknown as CopySource;
  expect(rescueNics(source, { devices } as InstancesPost)).toEqual(changed);
});
