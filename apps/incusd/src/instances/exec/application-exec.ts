import { invalid } from '@incus/base/fault.js';
import type { ApplicationExec } from '@incus/api/instances/instance-exec.js';
import { isApplication } from '@incus/api/instances/oci-config.js';
import { userAndGroup } from '@incus/api/instances/oci-process.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { type RuntimeConfig, runtimeConfigOfVolume } from '@incus/drivers/image/packing/runtime-config.js';
import { hostIdOf } from '@incus/drivers/instance/spec/id-range.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { type ApplicationUser, applicationUser } from '../oci/application-user.js';

export interface ExecProcess extends ApplicationUser {
  readonly command: readonly string[];
}

/** The user and the command of an exec with `x_application`. @throws Fault `invalid` */
export async function applicationProcess(
  spec: InstanceSpec,
  config: ConfigMap,
  command: readonly string[],
  { user, entrypoint }: ApplicationExec,
): Promise<ExecProcess> {
  const image = isApplication(config) ? await runtimeConfigOfVolume(spec.volumePath) : undefined;
  if (image === undefined || spec.type !== 'container') throw invalid('The instance is not an application container. Use "incus exec"');
  const problem = user === '' ? undefined : userAndGroup(user);
  if (problem !== undefined) throw invalid(`Invalid user: ${problem}`);
  const found = await applicationUser(user === '' ? config : { ...config, 'oci.user': user }, image, spec.rootfsPath);
  return {
    ...found,
    groups: found.groups.filter((group) => hostIdOf(spec.idmap, 'gid', group) !== undefined),
    command: entrypoint ? afterEntrypoint(image, command) : command,
  };
}

function afterEntrypoint(image: RuntimeConfig, command: readonly string[]): readonly string[] {
  if (command.length === 0) return image.command;
  if (image.entrypointLength === undefined) throw invalid('The image does not say where its ENTRYPOINT ends. Name one with --entrypoint');
  return [...image.command.slice(0, image.entrypointLength), ...command];
}
