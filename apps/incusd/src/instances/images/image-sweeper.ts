import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import { imageFingerprintsOnMember, type ImageRecord, listImages } from '@incus/db/repositories/images/images.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { readServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { ConfirmedMs } from '@incus/base/clock.js';
import { imagesOfAllServices } from '@incus/db/repositories/images/service-images.js';
import { Log } from '../../core/log.js';
import type { Loop } from '../../core/loop.js';
import { type MemberName, MemberNameOf } from '../../core/member/member-name.js';
import { StoreOf } from '../../core/store.port.js';
import { ImageFileStore } from './image-files.js';
import { ImageRemoval } from './image-removal.js';
import { type TrustedClock, TrustedClockOf } from '../../core/member/trusted-clock.js';

const DAY_MS = 24 * 3600 * 1000;

/** Removes leftovers of a crash at the start, and expired cached images daily and after a change of `images.remote_cache_expiry`. */
@Injectable()
export class ImageSweeper {
  private readonly sweeps: Loop;
  private unwatch: (() => void) | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ImageFileStore) private readonly files: ImageFileStore,
    @Inject(ImageRemoval) private readonly removal: ImageRemoval,
    @MemberNameOf private readonly memberName: MemberName,
    @TrustedClockOf trustedClock: TrustedClock,
    @Log private readonly log: Log,
  ) {
    // One member of a cluster is enough.
    this.sweeps = trustedClock.sweeps(
      'could not delete expired images',
      (nowMs) => store.log.status().role === 'leader' && this.expire(nowMs),
    );
  }

  /** Call before requests are served: the directory of a running upload looks like a leftover. */
  async start(): Promise<void> {
    const known = await this.store.read((view) => new Set(imageFingerprintsOnMember(view, this.memberName())));
    try {
      const removed = await this.files.prune(known);
      if (removed.length > 0) this.log.info({ removed }, 'removed leftover image files');
    } catch (error) {
      // The files may be on a volume whose pool is not available yet; the daemon must start without them.
      this.log.error({ err: error }, 'could not remove leftover image files; the next start retries it');
    }
    this.sweeps.every(DAY_MS);
    let days = this.daysKept();
    this.unwatch = this.store.watch((commit) => {
      if (!commit.changes.some(({ table }) => table === 'config') || days === (days = this.daysKept())) return;
      void this.sweeps.now();
    });
  }

  private daysKept(): number {
    return this.store.readNow((view) => new ServerConfigValues(readServerConfig(view)).int('images.remote_cache_expiry'));
  }

  async stop(): Promise<void> {
    this.unwatch?.();
    await this.sweeps.stop();
  }

  /** Removes cached images unused for `images.remote_cache_expiry` days, of the project or else of the server; 0 keeps them. */
  async expire(nowMs: ConfirmedMs): Promise<void> {
    const expired = await this.store.read((view) => expiredImages(view, nowMs));
    for (const { fingerprint, project } of expired) {
      try {
        await this.removal.remove({ project }, fingerprint);
      } catch (error) {
        // A client may have deleted it since the read. One failure does not keep the other images.
        if (!(error instanceof Fault) || error.kind !== 'not-found')
          this.log.error({ err: error, fingerprint, project }, 'could not delete an expired image; the next sweep retries it');
      }
    }
  }
}

function expiredImages(view: View, nowMs: ConfirmedMs): ImageRecord[] {
  const serverDays = new ServerConfigValues(readServerConfig(view)).int('images.remote_cache_expiry');
  // A service needs its image for fresh root disks and backups.
  const inUse = imagesOfAllServices(view);
  return listImages(view, { project: undefined }).filter((image) => {
    if (!image.cached || inUse.has(`${image.project}/${image.fingerprint}`)) return false;
    const own = getProject(view, image.project).config['images.remote_cache_expiry'] ?? '';
    const days = own === '' ? serverDays : Number(own);
    return days > 0 && Date.parse(image.lastUsedAt ?? image.uploadedAt) + days * DAY_MS <= nowMs;
  });
}
