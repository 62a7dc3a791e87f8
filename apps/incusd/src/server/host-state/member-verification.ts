import { Inject, Injectable } from '@nestjs/common';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';
import type { Difference } from './difference.js';
import { HOST_PARTS, HostComparison } from './host-comparison.js';
import { ImageComparison } from './image-comparison.js';
import { PoolComparison } from './pool-comparison.js';
import { RecordComparison } from './record-comparison.js';

const DIFFERENCES_NAMED = 3;

/** Runs all comparisons of this member. They are too slow for health, so a warning keeps what they have left. */
@Injectable()
export class MemberVerification {
  constructor(
    @Inject(RecordComparison) private readonly records: RecordComparison,
    @Inject(PoolComparison) private readonly pools: PoolComparison,
    @Inject(ImageComparison) private readonly images: ImageComparison,
    @Inject(HostComparison) private readonly host: HostComparison,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** @param withShared Also compares what belongs to no member. */
  async run(
    { repair, withShared }: { readonly repair: boolean; readonly withShared: boolean },
    signal: AbortSignal,
  ): Promise<Difference[]> {
    const differences = [
      ...(await this.host.compare(new Set(HOST_PARTS), repair)),
      ...this.records.database(),
      ...(await this.records.references()),
      ...(await this.pools.compare(withShared)),
      ...(await this.images.compare(repair, signal)),
    ];
    this.remember(differences.filter(({ status }) => status !== 'repaired'));
    return differences;
  }

  private remember(left: readonly Difference[]): void {
    if (left.length === 0) return this.warnings.resolve({ kind: 'differencesFound', nodeId: this.thisMember.id });
    const named = left.slice(0, DIFFERENCES_NAMED).map(({ object, message }) => `${object}: ${message}`);
    const more = left.length > named.length ? [`and ${left.length - named.length} more`] : [];
    this.warnings.report({ kind: 'differencesFound', message: [...named, ...more].join('; ') });
  }
}
