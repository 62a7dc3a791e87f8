import type { Undo } from '@incus/base/undo.js';
import type { ProcessIdentity } from '../../host/kernel/detached.js';
import type { DeviceChanges } from '../spec/device-changes.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import { byDepth, isBelow, type MountSpec } from '../spec/mount.js';
import { runForDevice } from './device-tools.js';
import { withHostPath } from './host-paths.js';
import type { LxcPaths } from './lxc-start.js';
import { MadeSources } from './made-sources.js';
import { type CheckedMount, optionsOf, sidecarWords, withStagedMounts } from './mount-stage.js';
import { mountTarget, type Target } from './mount-target.js';

const task = ({ pid, startTicks }: ProcessIdentity): [string, string] => [String(pid), startTicks];

/** Call it when the container has the mount. @param mount With its resolved target. */
export async function keepUnbindable({ sidecarPath }: LxcPaths, init: ProcessIdentity, mount: MountSpec): Promise<void> {
  if (mount.shadowed === true || optionsOf(mount).propagation !== 'unbindable') return;
  await runForDevice(`Failed to set the propagation of device "${mount.device}"`, [sidecarPath, 'unbindable', ...task(init), mount.target]);
}

/** Hotplugs the mounts of one running container. */
export class LiveMounts {
  private readonly sources: MadeSources;

  constructor(
    private readonly paths: LxcPaths,
    private readonly spec: ContainerSpec,
    private readonly init: ProcessIdentity,
  ) {
    this.sources = new MadeSources(paths.devicesDir, paths.sidecarPath);
  }

  /**
   * Removes before it adds: a target or a name may pass from one device to another.
   * @param kept The other mounts, which stay in view when one above them comes or goes.
   */
  async change({ removed, added }: DeviceChanges<MountSpec>, kept: readonly Target[], undo: Undo): Promise<void> {
    for (const mount of removed) {
      await this.unmount(mount, kept);
      undo.add(`mount ${mount.device} again`, async () => void (await this.mount(mount, kept)));
    }
    for (const mount of added.toSorted(byDepth)) {
      const target = await this.mount(mount, kept);
      undo.add(`unmount ${mount.device}`, () => this.unmount(mount, kept));
      await keepUnbindable(this.paths, this.init, { ...mount, target });
    }
  }

  /** @returns Where its target leads to. */
  private async mount(given: MountSpec, kept: readonly Target[]): Promise<string> {
    const mount = await withHostPath(this.paths, this.spec, given);
    if (mount.shadowed === true) {
      await this.sources.make(mount);
      return mount.target;
    }
    const target = await this.target(mount);
    const inner = await this.innerTargets(mount, target, kept);
    const attempted = `Failed to add mount for device "${mount.device}"`;
    try {
      await this.withSource(mount, (source, how) => this.sidecar(attempted, 'mount', [source, target, how, ...inner]));
      return target;
    } catch (error) {
      await this.sources.remove(mount);
      throw error;
    }
  }

  private withSource(mount: CheckedMount, attach: (source: string, how: string) => Promise<void>): Promise<void> {
    const { key, idmap, privileged } = this.spec;
    const options = optionsOf(mount);
    // Only a privileged container may send its mounts back to the host, which a staged mount cannot do.
    if (privileged && options.propagation === 'shared' && mount.made === undefined && options.idmap?.startsWith('/') !== true)
      return attach(mount.source, sidecarWords(options, 'shared').join(','));
    const receiver = { key, idmap, pid: this.init.pid };
    return withStagedMounts(this.paths, receiver, [mount], async (staged) => {
      for (const { source } of staged) await attach(source, 'staged');
    });
  }

  private async unmount(mount: MountSpec, kept: readonly Target[]): Promise<void> {
    if (mount.shadowed !== true) {
      const target = await this.target(mount);
      // Only device files in /dev go away with their device: everything else may have been there before it.
      const placeholder = mount.made?.kind === 'node' && target.startsWith('/dev/') ? ['placeholder'] : [];
      const inner = await this.innerTargets(mount, target, kept);
      await this.sidecar(`Failed to remove mount of device "${mount.device}"`, 'unmount', [target, ...placeholder, ...inner]);
    }
    await this.sources.remove(mount);
  }

  /** Does not look at unrelated mounts, whose disks may be stalled. @param target Where `mount` leads to. */
  private async innerTargets(mount: Target, target: string, kept: readonly Target[]): Promise<string[]> {
    const inner = kept.filter((other) => isBelow(other, mount) || isBelow(other, { target })).sort(byDepth);
    return Promise.all(inner.map((other) => this.target(other)));
  }

  /** The container may change a link concurrently. The mount is made with the container's own rights, so it gains nothing by that. */
  private target(mount: Target): Promise<string> {
    return mountTarget(`/proc/${this.init.pid}/root`, mount);
  }

  private sidecar(attempted: string, command: 'mount' | 'unmount', args: readonly string[]): Promise<void> {
    return runForDevice(attempted, [this.paths.sidecarPath, command, ...task(this.init), ...args]);
  }
}
