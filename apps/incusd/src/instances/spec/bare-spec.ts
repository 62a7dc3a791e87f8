import { join } from 'node:path';
import { architectureOf } from '@incus/api/values/architecture.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isReadonlyDisk, mountWordsOf } from '@incus/api/devices/mount-options.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { IdRange } from '@incus/drivers/instance/spec/id-range.js';
import type { CommonSpec, InitSpec, InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { instanceKey } from '../../core/access/qualified-names.js';
import { rootDisk } from '../core/device-selectors.js';
import { isPrivileged } from '../core/security-keys.js';
import { withoutFormerSearch } from './former-search.js';

/** The spec of an instance before the device types have added their parts. */
export function bareSpec(instance: InstanceRecord, volumePath: string, idmap: readonly IdRange[]): InstanceSpec {
  const { id, project, name, type, expandedConfig: config } = instance;
  const common: CommonSpec = {
    ...{ id, uuid: config['volatile.uuid'] ?? '', project, name, key: instanceKey(project, name) },
    ...{ architecture: architectureOf(instance.architecture), volumePath, config: withoutFormerSearch(config), proxies: [] },
  };
  if (type === 'virtual-machine') return { ...common, type, disks: [], mounts: [], nics: [], tpms: [], usbs: [], pcis: [] };
  const [, root] = rootDisk(instance.expandedDevices);
  return {
    ...{ ...common, type, idmap, mounts: [], nics: [], limited: [], datasets: [] },
    init: initOf(config),
    privileged: isPrivileged(config),
    rootfsPath: join(volumePath, 'rootfs'),
    rootReadonly: isReadonlyDisk(root),
    rootOptions: mountWordsOf(root),
  };
}

const ENVIRONMENT = 'environment.';

function initOf(config: ConfigMap): InitSpec {
  const variables = Object.entries(config).filter(([key]) => key.startsWith(ENVIRONMENT));
  return { environment: Object.fromEntries(variables.map(([key, value]) => [key.slice(ENVIRONMENT.length), value])) };
}
