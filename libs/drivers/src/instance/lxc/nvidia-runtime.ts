/**
 * `nvidia.runtime`: LXC's mount hook calls `nvidia-container-cli`, which mounts the host's driver libraries into the container.
 *
 * LXC runs a mount hook through `/bin/sh` on the host's file system, with the variables of the container's init. Users and images
 * choose those. So the hook gets none of them, and those that would change what `/bin/sh` itself loads are refused.
 */
import { dirname, join } from 'node:path';
import { quote } from '@incus/api/values/go-text.js';
import { Fault, invalid, messageOf } from '@incus/base/fault.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { findProgram } from '../../host/programs/find-program.js';
import { isPresent } from '../../host/files/if-present.js';
import { installAdvice } from '../../host/programs/packages.js';
import { rootOf } from '../spec/id-range.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import { chown, readFile, rm, writeFile } from '../../host/lanes/files.js';

const TOOL = 'nvidia-container-cli';

export type NvidiaTools = { readonly hook: string; readonly tool: string } | { readonly lack: string; readonly advice: string };

export async function findNvidiaTools(): Promise<NvidiaTools> {
  const hook = join(process.env['INCUS_LXC_HOOK'] || '/usr/share/lxc/hooks', 'nvidia');
  if (!(await isPresent(hook)))
    return { lack: `LXC's hook ${hook}`, advice: `${installAdvice('lxc')}, or set INCUS_LXC_HOOK to the directory of LXC's hooks` };
  const tool = await findProgram(TOOL);
  if (tool === undefined) return { lack: TOOL, advice: `${installAdvice('libnvidia-container-tools')} of the NVIDIA Container Toolkit` };
  return { hook, tool };
}

/** Variables of the dynamic loader, the C library, the shell and LXC. */
const STEERS_THE_HOOK = /^(LD_.*|GCONV_PATH|LOCPATH|GLIBC_TUNABLES|BASH.*|SHELLOPTS|LXC_.*)$/;

/** CUDA images need `LD_LIBRARY_PATH`. On the host, only root can write to such a directory. */
const isSystemDirectory = (path: string): boolean =>
  /^\/(usr|opt|lib|lib64)(\/[\w+-][\w.+-]*)*\/?$/.test(path) && !/\/(rootfs|storage-pools)(\/|$)/.test(path);

/** @throws Fault `invalid` */
export function refuseUnsafeEnvironment(environment: Readonly<Record<string, string>>): void {
  for (const [name, value] of Object.entries(environment)) {
    if (name === 'LD_LIBRARY_PATH') {
      if (value !== '' && !value.split(':').every(isSystemDirectory))
        throw invalid('With nvidia.runtime, each entry of environment.LD_LIBRARY_PATH must be a directory below /usr, /opt or /lib');
    } else if (STEERS_THE_HOOK.test(name) || !/^[\w.-]+$/.test(name))
      throw invalid(`nvidia.runtime cannot be used with ${quote(`environment.${name}`)}, because LXC passes it to programs of the host`);
  }
}

const FROM_LXC = ['HOOK_VERSION', 'HOOK_SECTION', 'HOOK_TYPE', 'LOG_LEVEL', 'ROOTFS_MOUNT', 'ROOTFS_PATH'];

function hookCommand(config: ContainerSpec['config'], { hook, tool }: { readonly hook: string; readonly tool: string }): string {
  const variables = {
    PATH: `${dirname(tool)}:/usr/sbin:/usr/bin:/sbin:/bin`,
    // Cards come from `gpu` devices, which projects can restrict.
    NVIDIA_VISIBLE_DEVICES: 'none',
    NVIDIA_DRIVER_CAPABILITIES: config['nvidia.driver.capabilities'] || 'compute,utility',
    NVIDIA_REQUIRE_CUDA: config['nvidia.require.cuda'],
    NVIDIA_REQUIRE_DRIVER: config['nvidia.require.driver'],
  };
  const given = Object.entries(variables).flatMap(([name, value]) => (value ? [`${name}=${value}`] : []));
  return ['/usr/bin/env -i', ...FROM_LXC.map((name) => `LXC_${name}="$LXC_${name}"`), shellCommand(...given, hook)].join(' ');
}

/**
 * Calls `start` with the command of the mount hook.
 * @param devices The instance's directory below `devices`, which its root can reach. @throws Fault with the reason of the hook
 */
export async function withNvidiaHook(spec: ContainerSpec, devices: string, start: (hook: string) => Promise<void>): Promise<void> {
  refuseUnsafeEnvironment(spec.init.environment);
  const tools = await findNvidiaTools();
  if ('lack' in tools) throw invalid(`nvidia.runtime needs ${tools.lack}. ${tools.advice}`);
  // LXC logs the output of a hook only at debug level.
  const log = join(devices, 'nvidia.log');
  const { uid, gid } = rootOf(spec.idmap);
  await writeFile(log, '', { mode: 0o200 });
  await chown(log, uid, gid);
  try {
    await start(`${hookCommand(spec.config, tools)} 2>${shellCommand(log)}`);
  } catch (cause) {
    const reason = (await readFile(log, 'utf8')).split('\n').findLast((line) => /^(ERROR|FIXME|nvidia-container-cli)\b/.test(line));
    if (reason === undefined) throw cause;
    throw new Fault('internal', `Failed to set up nvidia.runtime: ${reason}`, { start: messageOf(cause) }, { cause });
  } finally {
    await rm(log, { force: true });
  }
}
