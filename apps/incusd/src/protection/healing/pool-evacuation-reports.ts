import { Inject, Injectable } from '@nestjs/common';
import { Log } from '../../core/log.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';

/** Tells the administrator what has become of the instances of a pool that this member cannot reach. */
@Injectable()
export class PoolEvacuationReports {
  /** The IDs of the instances with a warning. */
  private readonly staying = new Set<number>();

  constructor(
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Log private readonly log: Log,
  ) {}

  gaveAway(instance: string, to: string): void {
    this.log.warn({ instance, to }, 'gave away an instance whose storage does not answer this member');
  }

  couldNotStart(instance: string, reason: string): void {
    this.log.error({ instance, reason }, 'could not start an instance that left a silent pool');
  }

  stays(id: number, reason: string): void {
    const message = `This member does not reach the pool of the instance. It moves only with its whole stack, and ${reason}`;
    this.staying.add(id);
    this.warnings.report({ kind: 'stackStays', message, entity: { type: 'instance', id }, isRetried: true });
  }

  resolveAll(): void {
    for (const id of this.staying) this.warnings.resolve({ kind: 'stackStays', entity: { type: 'instance', id } });
    this.staying.clear();
  }
}
