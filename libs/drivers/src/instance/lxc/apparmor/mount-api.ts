/**
 * AppArmor learns neither the type nor the source of a mount that is made with the kernel's new mount API, so a profile cannot allow a tmpfs
 * and deny a procfs. Where mounts are restricted, seccomp hides that API. Programs then fall back to mount(2), which AppArmor can check.
 */
import { ifPresent } from '../../../host/files/if-present.js';
import type { ContainerSpec } from '../../spec/instance-spec.js';
import { mountTarget } from '../mount-target.js';
import { readdir } from '../../../host/lanes/files.js';
import { isRestricted } from './container-rules.js';

const NEW_MOUNT_API = ['fsopen', 'fspick', 'open_tree'];

/** This release of systemd and later ones may not fall back. */
const SYSTEMD_WITHOUT_FALLBACK = 258;

/** The system calls to hide from a container that runs under our profile. */
export async function hiddenMountCalls(
  spec: Pick<ContainerSpec, 'privileged' | 'config' | 'rootfsPath' | 'architecture'>,
): Promise<string[]> {
  if (!isRestricted(spec)) return [];
  return (await systemdRelease(spec.rootfsPath, spec.architecture)) >= SYSTEMD_WITHOUT_FALLBACK ? [] : NEW_MOUNT_API;
}

/** 0 without systemd. */
async function systemdRelease(rootfsPath: string, architecture: string): Promise<number> {
  let newest = 0;
  for (const libraries of ['lib', 'lib64', `lib/${architecture}-linux-gnu`]) {
    const directory = await mountTarget(rootfsPath, { device: 'root', target: `/usr/${libraries}/systemd` });
    for (const name of (await ifPresent(readdir(rootfsPath + directory))) ?? [])
      newest = Math.max(newest, Number(/^libsystemd-shared-(\d+)/.exec(name)?.[1] ?? 0));
  }
  return newest;
}
