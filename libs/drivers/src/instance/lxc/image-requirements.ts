import { isFalse, isTrue } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import type { CgroupLayout } from '../../host/kernel/cgroup.js';
import type { ContainerSpec } from '../spec/instance-spec.js';

/** Checks the `image.requirements.*` keys. @throws Fault `invalid` if the container does not meet one */
export function checkImageRequirements(
  { config, privileged }: Pick<ContainerSpec, 'config' | 'privileged'>,
  kind: CgroupLayout['kind'],
): void {
  if (isFalse(config['image.requirements.privileged']) && privileged)
    throw invalid(
      'The image used by this instance is incompatible with privileged containers. Please unset security.privileged on the instance',
    );
  if (isTrue(config['image.requirements.nesting']) && !isTrue(config['security.nesting']))
    throw invalid('The image used by this instance requires nesting. Please set security.nesting=true on the instance');
  if (config['image.requirements.cgroup'] === 'v1' && kind === 'unified')
    throw invalid('The image used by this instance requires a CGroupV1 host system');
}
