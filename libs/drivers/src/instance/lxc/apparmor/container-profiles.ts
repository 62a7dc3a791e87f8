import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { faultFrom } from '@incus/base/fault.js';
import { ignoreOutOfSpace } from '../../../host/files/no-space.js';
import { ApparmorCache } from '../../../host/kernel/apparmor-cache.js';
import {
  createNamespace,
  isInNamespace,
  lackOfApparmor,
  loadCompiled,
  removeNamespace,
  unloadProfile,
} from '../../../host/kernel/apparmor.js';
import type { ContainerSpec } from '../../spec/instance-spec.js';
import type { LxcHost } from '../lxc-config.js';
import type { LxcPaths } from '../lxc-start.js';
import { mkdir, rm } from '../../../host/lanes/files.js';
import { containerRules, NAME_PREFIX, rawLxcValues } from './container-rules.js';
import { hiddenMountCalls } from './mount-api.js';

/** All names have this length, so that they share compiled rules. */
const NAME_LENGTH = 56;
const KEY_LENGTH_MAX = 29;

/** The name of a container's profile and policy namespace. The digest tells apart long keys, and the daemons of one host. */
export function profileName(runDir: string, key: string): string {
  const digest = createHash('sha256').update(join(runDir, key)).digest('hex');
  return `${NAME_PREFIX}${key.replace(/[^\w.-]/g, '_').slice(0, KEY_LENGTH_MAX)}-${digest}`.slice(0, NAME_LENGTH);
}

/** The AppArmor profiles of containers. Each is loaded while its container runs (decision 87). */
export class ContainerProfiles {
  private readonly cache: ApparmorCache;
  private isEnabled = false;
  /** False for a daemon in a container: the kernel supports one level of policy namespaces. */
  private hasNamespaces = false;
  private warming: Promise<unknown> | undefined;

  constructor(private readonly paths: LxcPaths) {
    this.cache = new ApparmorCache(paths.profileCacheDir ?? join(paths.runDir, '.apparmor'));
  }

  async open(): Promise<void> {
    this.isEnabled = (await lackOfApparmor()) === undefined;
    if (!this.isEnabled) return;
    this.hasNamespaces = !(await isInNamespace());
    const usual = containerRules({ privileged: false, config: {} }, this.hasNamespaces);
    // Compiles ahead of the first start. If that fails, the start compiles again and reports the error.
    this.warming = Promise.allSettled([this.cache.profile(profileName(this.paths.runDir, ''), usual)]);
  }

  async close(): Promise<void> {
    await this.warming;
  }

  /** Call before each start. @returns What LXC needs to start the container under its profile. */
  async load(spec: ContainerSpec): Promise<Pick<LxcHost, 'apparmorProfile' | 'hiddenCalls'>> {
    // Up to release 0.3.0 LXC kept the profile there. A crash or a restored snapshot leaves it behind.
    await rm(join(spec.volumePath, 'apparmor'), { recursive: true, force: true }).catch(ignoreOutOfSpace);
    if (!this.isEnabled) return { apparmorProfile: undefined };
    const chosen = rawLxcValues(spec, 'lxc.apparmor.profile').at(-1);
    if (chosen !== undefined) return { apparmorProfile: chosen };
    const name = profileName(this.paths.runDir, spec.key);
    const binary = await this.cache.profile(name, containerRules(spec, this.hasNamespaces));
    // The driver cleans up only after containers that have this directory.
    await mkdir(join(this.paths.runDir, spec.key), { recursive: true, mode: 0o700 });
    try {
      await loadCompiled(binary);
      if (this.hasNamespaces) await createNamespace(name);
    } catch (error) {
      // A daemon in a privileged container may not load profiles. Its containers stay under the profile of that one.
      if (!this.hasNamespaces && (error as NodeJS.ErrnoException).code === 'EACCES') return { apparmorProfile: 'unchanged' };
      throw faultFrom('Failed to load the AppArmor profile', error);
    }
    return { apparmorProfile: this.hasNamespaces ? `${name}//&:${name}:` : name, hiddenCalls: await hiddenMountCalls(spec) };
  }

  /** Call when the container has stopped. Safe to repeat. */
  async unload(key: string): Promise<void> {
    if (!this.isEnabled) return;
    const name = profileName(this.paths.runDir, key);
    if (this.hasNamespaces) await removeNamespace(name);
    await unloadProfile(name).catch((error: NodeJS.ErrnoException) => {
      // A daemon that may not manage profiles has loaded none.
      if (error.code !== 'EACCES') throw error;
    });
  }
}
