import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { isFalse, isTrue } from '@incus/api/values/go-text.js';
import { expand } from '@incus/db/repositories/instances/instances.repository.js';
import type { SourceImage } from '../images/image-source.port.js';

interface Configured {
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
}

/** Images are not trusted, so their `defaults.KEY` properties apply to these keys only. */
const KEYS = ['limits.cpu', 'limits.memory', 'security.csm', 'security.secureboot'] as const;
const DRIVE = 'cloud-init';

/** Adds the defaults of its image to a VM's configuration, for the keys that neither the VM nor a profile sets. */
export function withImageDefaults<T extends Configured>(
  own: T,
  profiles: readonly Configured[],
  image: Pick<SourceImage, 'type' | 'properties'> | undefined,
): T {
  if (image?.type !== 'virtual-machine') return own;
  const { properties } = image;
  const { config, devices } = expand(own, profiles);
  const defaults = KEYS.flatMap((key): [string, string][] => {
    const value = properties[`defaults.${key}`] ?? '';
    return value === '' || (config[key] ?? '') !== '' || contradicts(key, properties, config) ? [] : [[key, value]];
  });
  const needsDrive =
    isTrue(config['image.requirements.cdrom_cloud_init'] ?? properties['requirements.cdrom_cloud_init']) &&
    devices[DRIVE] === undefined &&
    !Object.values(devices).some(({ source }) => source === 'cloud-init:config');
  return {
    ...own,
    config: { ...own.config, ...Object.fromEntries(defaults) },
    devices: needsDrive ? { ...own.devices, [DRIVE]: { type: 'disk', source: 'cloud-init:config' } } : own.devices,
  };
}

/** The properties of an image that is published from a VM. The VM's present settings replace the defaults of its old image. */
export function withOwnDefaults(properties: ConfigMap, config: ConfigMap): ConfigMap {
  if (!KEYS.some((key) => `defaults.${key}` in properties)) return properties;
  const kept = Object.entries(properties).filter(([name]) => !KEYS.some((key) => name === `defaults.${key}`));
  const wanted = KEYS.filter((key) => config[key] && (key.startsWith('security.') || `defaults.${key}` in properties));
  return Object.fromEntries([...kept, ...wanted.map((key) => [`defaults.${key}`, config[key] ?? ''] as const)]);
}

/** The two keys of the firmware depend on each other: BIOS has no Secure Boot. */
function contradicts(key: (typeof KEYS)[number], properties: ConfigMap, config: ConfigMap): boolean {
  if (key === 'security.csm') return isTrue(config['security.secureboot']);
  return key === 'security.secureboot' && isTrue(config['security.csm']) && !isFalse(properties['defaults.security.secureboot']);
}
