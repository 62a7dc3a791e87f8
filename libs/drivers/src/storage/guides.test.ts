import { expect, test } from '@jest/globals';
import { POOL_RULES } from './config/volume-config.js';
import { abilitiesOf, STORAGE_DRIVERS } from './registry.js';

test.each([...STORAGE_DRIVERS])('the guide of %s asks only for keys that the driver has', (_name, { guide, poolKeys }) => {
  const asked = guide.sources.flatMap(({ fields, config = {} }) => [...fields.map(({ key }) => key), ...Object.keys(config)]);
  expect(Object.keys({ ...POOL_RULES, ...poolKeys.rules })).toEqual(expect.arrayContaining(asked));
});

test.each([
  ['dir', {}, { shared: false, instances: true, volumes: true, buckets: 'daemon' }],
  ['dir', { 'dir.shared': 'true' }, { shared: true, instances: true, volumes: true, buckets: 'none' }],
  ['ceph', {}, { shared: true, instances: true, volumes: true, buckets: 'none' }],
  ['cephfs', {}, { shared: true, instances: false, volumes: true, buckets: 'none' }],
  ['cephobject', {}, { shared: true, instances: false, volumes: false, buckets: 'gateway' }],
])('a pool of %s with %j says what it holds', (driver, config, abilities) => {
  expect(abilitiesOf({ driver, config })).toEqual(abilities);
});
