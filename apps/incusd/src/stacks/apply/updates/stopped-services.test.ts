import { expect, test } from '@jest/globals';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { savesAtStop } from './stopped-services.js';

test.each([
  ['redis-server', '/data', true],
  ['redis-server', '/logs', false],
  ['redis-server --save ""', '/data', false],
  ['redis-server /etc/redis.conf', '/data', false],
  ['redis-server /etc/redis.conf --save 60 1', '/db', true],
  ['mosquitto -c /mosquitto/config/mosquitto.conf', '/mosquitto/data', false],
])('%s with a volume at %s restarts for a checkpoint: %s', (command, path, restarts) => {
  const instance: Partial<InstanceRecord> = {
    expandedConfig: { 'oci.command': command },
    expandedDevices: { data: { type: 'disk', pool: 'pool', source: 'data', path } },
  };
  expect(savesAtStop(instance as InstanceRecord, [])).toBe(restarts);
});
