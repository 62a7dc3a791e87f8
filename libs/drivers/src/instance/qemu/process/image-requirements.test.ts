import { expect, test } from '@jest/globals';
import type { DiskSpec } from '../../spec/disk.js';
import { checkImageRequirements } from './image-requirements.js';

const check =
  (config: Record<string, string>, ...made: string[]) =>
  (): void =>
    checkImageRequirements({ name: 'v1', config, disks: made.map((one) => ({ source: { made: one } }) as DiskSpec) });

test('an image without a signed boot loader starts only without Secure Boot', () => {
  expect(check({ 'image.requirements.secureboot': 'false' })).toThrow('set security.secureboot=false');
  expect(check({ 'image.requirements.secureboot': 'false', 'security.secureboot': 'false' })).not.toThrow();
});

test('the CD-ROM of the agent is needed at every start, that of cloud-init at the first', () => {
  const config = { 'image.requirements.cdrom_agent': 'true', 'image.requirements.cdrom_cloud_init': 'true' };
  expect(check(config, 'cloud-init')).toThrow('incus config device add v1 agent disk source=agent:config');
  expect(check(config, 'agent')).not.toThrow();
  expect(check({ ...config, 'volatile.apply_template': 'create' }, 'agent')).toThrow('source=cloud-init:config');
});
