import { isDeepStrictEqual } from 'node:util';
import { statfs } from '@incus/drivers/host/lanes/files.js';
import { orLate } from '@incus/drivers/host/lanes/unless-late.js';
import type { MountSpec } from '@incus/drivers/instance/spec/mount.js';
import type { DeviceEntry } from '../../core/device-selectors.js';

/** Knows the device behind each disk of a spec, so that a live update need not wait for a silent disk that it does not change. */
export class RenderedDisks {
  private readonly origins = new WeakMap<object, { readonly options: DeviceEntry[1]; readonly path: string }>();

  /** @param path Its source on the host. */
  note<Part extends object>(part: Part, [, options]: DeviceEntry, path: string): Part {
    this.origins.set(part, { options: { ...options }, path });
    return part;
  }

  /** @param applied What the running instance has. @returns Its part for the device, if that is unchanged and its source is late */
  async kept<Part extends { readonly device: string }>(
    applied: readonly Part[] | undefined,
    [name, options]: DeviceEntry,
  ): Promise<Part | undefined> {
    const part = applied?.find(({ device }) => device === name);
    const origin = part && this.origins.get(part);
    if (origin === undefined || !isDeepStrictEqual(origin.options, { ...options })) return undefined;
    // The caller meets any other error when it renders the device.
    const [answer] = await Promise.allSettled([orLate(origin.path, statfs)]);
    return answer.status === 'fulfilled' && answer.value === 'late' ? part : undefined;
  }
}

/** The original path of a mount on the host, not the one that the driver creates for the instance. */
export function pathOf({ source, made }: Pick<MountSpec, 'source' | 'made'>): string {
  if (made?.kind === 'part') return made.directory;
  return made?.kind === 'filesystem' ? made.blockDevice : source;
}
