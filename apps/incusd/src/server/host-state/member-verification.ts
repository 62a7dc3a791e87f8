import { Inject, Injectable } from '@nestjs/common';
import { Settings } from '../../core/config/settings.js';
import type { Difference } from './difference.js';
import { GuestComparison } from './guest-comparison.js';
import { HOST_PARTS, HostComparison } from './host-comparison.js';
import { ImageComparison } from './image-comparison.js';
import { PoolComparison } from './pool-comparison.js';
import { RecordComparison } from './record-comparison.js';

/** Runs all comparisons of this member. */
@Injectable()
export class MemberVerification {
  constructor(
    @Settings private readonly settings: Settings,
    @Inject(RecordComparison) private readonly records: RecordComparison,
    @Inject(PoolComparison) private readonly pools: PoolComparison,
    @Inject(ImageComparison) private readonly images: ImageComparison,
    @Inject(HostComparison) private readonly host: HostComparison,
    @Inject(GuestComparison) private readonly guests: GuestComparison,
  ) {}

  /** @param withShared Also compares what belongs to no member. */
  async run(
    { repair, withShared }: { readonly repair: boolean; readonly withShared: boolean },
    signal: AbortSignal,
  ): Promise<Difference[]> {
    return [
      ...(await this.host.compare(new Set(HOST_PARTS), repair)),
      ...(this.settings.fake ? [] : await this.guests.compareRelays(repair)),
      ...this.records.database(),
      ...(await this.records.references()),
      ...(await this.pools.compare(withShared)),
      ...(await this.images.compare(repair, signal)),
    ];
  }
}
