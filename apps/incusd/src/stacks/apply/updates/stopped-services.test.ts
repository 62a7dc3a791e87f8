import { expect, test } from '@jest/globals';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { savesAtStop } from './stopped-services.js';

test.each([
  ['redis-server', 'data', '/data', true],
  ['redis-server', 'data', '/logs', false],
  ['redis-server --save ""', 'data', '/data', false],
  ['redis-server /etc/redis.conf', 'data', '/data', true],
  ['redis-server /etc/redis.conf', 'image-volume-data', '/data', false],
  ['redis-server /etc/redis.conf --save 60 1', 'data', '/db', true],
  ['mosquitto -c /mosquitto/config/mosquitto.conf', 'data', '/mosquitto/data', true],
])('%s with the disk %s at %s restarts for a checkpoint: %s', (command, device, path, restarts) => {
  const instance: Partial<InstanceRecord> = {
    expandedConfig: { 'oci.command': command },
    expandedDevices: { [device]: { type: 'disk', pool: 'pool', source: 'data', path } },
  };
  expect(savesAtStop(instance as InstanceRecord, [])).toBe(restarts);
});
