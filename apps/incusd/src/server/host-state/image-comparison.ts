import { createHash } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { imageFingerprintsOnMember, membersOfImage } from '@incus/db/repositories/images/images.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { createReadStream } from '@incus/drivers/host/lanes/streams.js';
import { isLaneFault } from '@incus/drivers/host/lanes/lane.js';
import { ImageFetcher } from '../../instances/images/image-fetcher.js';
import { ImageFileStore } from '../../instances/images/image-files.js';
import { type MemberName, MemberNameOf } from '../../core/member/member-name.js';
import { StoreOf } from '../../core/store.port.js';
import { type Difference, found, repairable, uncompared } from './difference.js';

/** Compares this member's image files with their fingerprints. A repair replaces them only with a checked copy from a different member. */
@Injectable()
export class ImageComparison {
  constructor(
    @StoreOf private readonly store: Store,
    @MemberNameOf private readonly memberName: MemberName,
    @Inject(ImageFileStore) private readonly files: ImageFileStore,
    @Inject(ImageFetcher) private readonly fetcher: ImageFetcher,
  ) {}

  async compare(repair: boolean, signal: AbortSignal): Promise<Difference[]> {
    const differences: Difference[] = [];
    for (const fingerprint of this.store.readNow((view) => imageFingerprintsOnMember(view, this.memberName()))) {
      const subject = { area: 'image', object: `image ${fingerprint.slice(0, 12)}` };
      try {
        const fault = await this.files.exclusive(fingerprint, () => this.faultOf(fingerprint, signal));
        const holders = this.store.readNow((view) => membersOfImage(view, fingerprint));
        // It may have been deleted since.
        if (fault === undefined || !holders.includes(this.memberName())) continue;
        if (holders.length === 1) differences.push(found(subject, fault, 'Delete the image, and import it again'));
        else differences.push(await repairable(subject, fault, repair ? () => this.fetcher.replace(fingerprint) : undefined));
      } catch (error) {
        differences.push(uncompared(subject, error));
      }
    }
    return differences;
  }

  private async faultOf(fingerprint: string, signal: AbortSignal): Promise<string | undefined> {
    const files = await this.files.locate(fingerprint).catch((error: unknown) => {
      if (isLaneFault(error) || !(error instanceof Fault && error.kind === 'unavailable')) throw error;
    });
    if (files === undefined) return 'Its files are missing';
    const hash = createHash('sha256');
    for (const path of [files.metadataPath, files.rootfsPath])
      if (path !== undefined) for await (const chunk of createReadStream(path, { signal })) hash.update(chunk as Buffer);
    return hash.digest('hex') === fingerprint ? undefined : 'Its files do not match its fingerprint';
  }
}
