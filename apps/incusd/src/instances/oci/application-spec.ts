import { isDeepStrictEqual } from 'node:util';
import { parseOciFiles } from '@incus/api/instances/oci-files.js';
import { RESTART_POLICY_KEY, restartPolicyOf } from '@incus/api/instances/restart-policy.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isFalse, isTrue, listItems, quote } from '@incus/api/values/go-text.js';
import { parseByteSize } from '@incus/api/values/units.js';
import { invalid } from '@incus/base/fault.js';
import { shellWords } from '@incus/base/shell-words.js';
import type { RuntimeConfig } from '@incus/drivers/image/packing/runtime-config.js';
import { hostIdOf } from '@incus/drivers/instance/spec/id-range.js';
import type { ApplicationSpec, ContainerSpec, InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { type ApplicationUser, applicationUser } from './application-user.js';
import { applicationEnvironment } from './running-application.js';

/**
 * Adds the command to the spec of a container. Its `oci.*` keys win over the image.
 * @param image The runtime configuration in its volume. Undefined: it is a system container. @throws Fault `invalid`
 */
export async function withApplication(spec: InstanceSpec, image: RuntimeConfig | undefined): Promise<InstanceSpec> {
  if (spec.type !== 'container') return spec;
  const { config } = spec;
  if (image === undefined) {
    const key = Object.keys(config).find((name) => name.startsWith('oci.') && config[name] !== '');
    if (key !== undefined) throw invalid(`${quote(key)} is only supported on OCI containers`);
    if (restartPolicyOf(config)?.onlyOnFailure === true)
      throw invalid(`${RESTART_POLICY_KEY}=on-failure needs the exit status of an application container. Set it to "always"`);
    return spec;
  }
  const command = commandOf(config, image);
  if (!command[0]) throw invalid('The image has no command. Set oci.entrypoint');
  const { home, ...user } = await applicationUser(config, image, spec.rootfsPath);
  requireMapped(spec, user, image);
  const application = { command, cwd: config['oci.cwd'] || image.cwd, ...user, ...optionsOf(config, image) };
  return { ...spec, init: { environment: applicationEnvironment(config, image, spec.init.environment, home), application } };
}

function optionsOf(config: ConfigMap, image: RuntimeConfig): Omit<ApplicationSpec, 'command' | 'cwd' | keyof ApplicationUser> {
  const { 'oci.capabilities': capabilities, 'oci.shm_size': shm } = config;
  const files = parseOciFiles(config['oci.files'] ?? '');
  if (typeof files === 'string') throw invalid(`Invalid oci.files: ${files}`);
  return {
    stopSignal: config['oci.stop_signal'] || image.stopSignal,
    capabilities: capabilities ? listItems(capabilities).filter((name) => name !== 'none') : undefined,
    hasInit: config['oci.init'] ? isTrue(config['oci.init']) : undefined,
    hasTerminal: config['oci.tty'] ? isTrue(config['oci.tty']) : undefined,
    hasEmptyInput: isFalse(config['oci.stdin']),
    noNewPrivileges: isTrue(config['oci.no_new_privileges']),
    readonlyRoot: isTrue(config['oci.readonly']),
    shmBytes: shm ? parseByteSize(shm) : undefined,
    files,
  };
}

/** The groups of the image's user are left out if the container does not have them. Those of the keys are not. */
function requireMapped({ config, idmap }: ContainerSpec, { uid, gid, groups }: ApplicationUser, image: RuntimeConfig): void {
  const chosen = groups.filter((group) => !image.groups.includes(group));
  const ids = { uid: config['oci.user'] ? [uid] : [], gid: config['oci.user'] ? [gid, ...chosen] : chosen };
  for (const kind of ['uid', 'gid'] as const) {
    const id = ids[kind].find((one) => hostIdOf(idmap, kind, one) === undefined);
    if (id !== undefined) throw invalid(`The ID map of the container does not have the ${kind} ${id}. Change oci.user or oci.groups`);
  }
}

/** `oci.command` follows the image's ENTRYPOINT, or an `oci.entrypoint` that the user has changed. */
function commandOf(config: ConfigMap, image: RuntimeConfig): readonly string[] {
  const whole = config['oci.entrypoint'] ? (shellWords(config['oci.entrypoint']) ?? []) : image.command;
  if (!config['oci.command']) return whole;
  const words = shellWords(config['oci.command']) ?? [];
  if (!isDeepStrictEqual(whole, image.command)) return [...whole, ...words];
  if (image.entrypointLength === undefined)
    throw invalid(
      'The image does not say where its ENTRYPOINT ends, so oci.command cannot be used. Set the whole command in oci.entrypoint',
    );
  return [...whole.slice(0, image.entrypointLength), ...words];
}
