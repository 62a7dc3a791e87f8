import { Inject, Injectable } from '@nestjs/common';
import { WarningsService } from '../../core/warnings/warnings.service.js';

/** Networks that could not be brought up on this member since the daemon started, and why. */
@Injectable()
export class NetworkAvailability {
  private readonly reasons = new Map<number, string>();

  constructor(@Inject(WarningsService) private readonly warnings: WarningsService) {}

  isAvailable(id: number): boolean {
    return !this.reasons.has(id);
  }

  setAvailable(id: number): void {
    this.reasons.delete(id);
    this.warnings.resolve({ kind: 'networkUnavailable', entity: { type: 'network', id } });
  }

  setUnavailable(id: number, reason: string): void {
    this.reasons.set(id, reason);
    this.warnings.report({ kind: 'networkUnavailable', message: reason, entity: { type: 'network', id } });
  }

  /** Call after the database was replaced: its networks have different IDs. */
  forgetAll(): void {
    this.reasons.clear();
  }

  /** The reason for each unavailable network, by its ID. */
  get unavailable(): ReadonlyMap<number, string> {
    return this.reasons;
  }
}
