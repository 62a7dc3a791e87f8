import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';

/** A copy of the record with more keys of its own. Nothing is stored. */
export const withConfig = (instance: InstanceRecord, keys: ConfigMap): InstanceRecord => ({
  ...instance,
  config: { ...instance.config, ...keys },
  expandedConfig: { ...instance.expandedConfig, ...keys },
});
