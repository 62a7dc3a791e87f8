import { isFalse, isTrue } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import type { VmSpec } from '../../spec/instance-spec.js';

/** Without what its image requires, a guest hangs in the firmware or never gets its agent. @throws Fault `invalid` naming what is missing */
export function checkImageRequirements({ name, config, disks }: Pick<VmSpec, 'name' | 'config' | 'disks'>): void {
  if (isFalse(config['image.requirements.secureboot']) && !isFalse(config['security.secureboot']))
    throw invalid('The image used by this instance is incompatible with secureboot. Please set security.secureboot=false on the instance');
  const isFirstStart = (config['volatile.apply_template'] ?? '') !== '';
  const discs = {
    agent: isTrue(config['image.requirements.cdrom_agent']),
    'cloud-init': isTrue(config['image.requirements.cdrom_cloud_init']) && isFirstStart,
  };
  for (const [disc, isRequired] of Object.entries(discs)) {
    if (!isRequired || disks.some(({ source }) => 'made' in source && source.made === disc)) continue;
    throw invalid(
      `The image used by this instance requires a disk. Add it: incus config device add ${name} ${disc} disk source=${disc}:config`,
    );
  }
}
