/** What further commands in a running instance share with the command of its image. */
import { instanceEnvironment } from '@incus/api/instances/instance-config.js';
import { isApplication } from '@incus/api/instances/oci-config.js';
import { parseOciEnvironment } from '@incus/api/instances/oci-process.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { type RuntimeConfig, runtimeConfigOfVolume } from '@incus/drivers/image/packing/runtime-config.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { type ApplicationUser, applicationUser } from './application-user.js';
import { imageEnvironment } from './image-environment.js';

const imageOf = async ({ config, volumePath }: InstanceSpec): Promise<RuntimeConfig | undefined> =>
  isApplication(config) ? runtimeConfigOfVolume(volumePath) : undefined;

/** @param home Of `oci.user`. */
export async function runningEnvironment(spec: InstanceSpec, config: ConfigMap, home?: string): Promise<Record<string, string>> {
  const image = await imageOf(spec);
  return image === undefined ? instanceEnvironment(config) : applicationEnvironment(config, image, instanceEnvironment(config), home);
}

/** @param own The variables of `environment.*`. */
export const applicationEnvironment = (
  config: ConfigMap,
  image: RuntimeConfig,
  own: Readonly<Record<string, string>>,
  home: string | undefined,
): Record<string, string> => ({
  ...imageEnvironment(config, image),
  ...own,
  ...(home === undefined ? {} : { HOME: home }),
  ...parseOciEnvironment(config['oci.environment'] ?? ''),
});

/** Root, unless the keys of an application container say otherwise. */
export async function runningUser(spec: InstanceSpec, config: ConfigMap): Promise<Omit<ApplicationUser, 'groups'>> {
  const image = config['oci.user'] ? await imageOf(spec) : undefined;
  if (image !== undefined && spec.type === 'container') return applicationUser(config, image, spec.rootfsPath);
  return { uid: Number(config['oci.uid'] || 0), gid: Number(config['oci.gid'] || 0) };
}
