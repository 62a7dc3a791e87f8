/** AppArmor and saved states. The driver loads the profile and creates the policy namespace, as at any start. CRIU only enters them. */
import { join } from 'node:path';
import { isNamespaceEmpty } from '../../../host/kernel/apparmor.js';
import { rm } from '../../../host/lanes/files.js';
import { labelOf } from './guest-processes.js';

/** The options that make CRIU give the stand-in's label to each process. */
export function profileOptions(standInPid: number): string[] {
  // CRIU appends "//" to a stack, which the kernel accepts only after the bare name of a namespace. That means its profile `unconfined`.
  const label = labelOf(standInPid)
    .replace(/ \(\w+\)$/, '')
    .replace(/:unconfined$/, ':');
  return label === '' || label === 'unconfined' ? [] : ['--lsm-profile', `apparmor:${label}`];
}

/** A restore would lose the profiles that the guest has loaded. */
export async function profilesObstacle(initPid: number): Promise<string | undefined> {
  const [, namespace] = /(?:^|&):([^:]+):/.exec(labelOf(initPid)) ?? [];
  return namespace === undefined || (await isNamespaceEmpty(namespace)) ? undefined : 'it has loaded AppArmor profiles of its own';
}

/** CRIU would create the namespace under its former name, which after a rename or a move is nobody's, or that of another container. */
export const forgetNamespace = (images: string): Promise<void> => rm(join(images, 'apparmor.img'), { force: true });
