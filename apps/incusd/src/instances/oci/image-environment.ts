import { IMAGE_CONFIG_KEY } from '@incus/api/instances/oci-config.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { RuntimeConfig } from '@incus/drivers/image/packing/runtime-config.js';
import { fitsKey } from './image-keys.js';

/**
 * The variables of an image that did not become keys. `environment.*` wins over them.
 * A container that stock Incus 7.0.2 has created has no key for any of them, and no record of the image's keys.
 */
export const imageEnvironment = (config: ConfigMap, { environment }: RuntimeConfig): Record<string, string> =>
  Object.fromEntries(Object.entries(environment).filter((variable) => !config[IMAGE_CONFIG_KEY] || !fitsKey(variable)));
