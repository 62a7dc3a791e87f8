import { Inject, Injectable } from '@nestjs/common';
import type { Store } from '@incus/db/store/store.js';
import { StoreOf } from '../../core/store.port.js';
import { BackupMetrics } from './backup-metrics.js';
import { ClusterMetrics } from './cluster-metrics.js';
import { ProtectionMetrics } from './protection-metrics.js';
import { DaemonMetrics } from './daemon-metrics.js';
import { ServiceMetrics } from './service-metrics.js';
import { projectSeries } from './project-series.js';

/** All series except the measurements of instances. */
@Injectable()
export class ServerMetrics {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(DaemonMetrics) private readonly daemon: DaemonMetrics,
    @Inject(ClusterMetrics) private readonly cluster: ClusterMetrics,
    @Inject(BackupMetrics) private readonly backups: BackupMetrics,
    @Inject(ServiceMetrics) private readonly services: ServiceMetrics,
    @Inject(ProtectionMetrics) private readonly protection: ProtectionMetrics,
  ) {}

  /** @param allowed The projects of a restricted caller, which gets no series about the daemon, pools or members. */
  async text(allowed: ReadonlySet<string> | undefined, isOnce = false): Promise<string> {
    const own = allowed === undefined ? await Promise.all([this.daemon.text(), this.cluster.text()]) : [];
    const { isFirst } = this.backups.share();
    const projects = isFirst || !isOnce ? projectSeries(this.store, allowed) : '';
    const protection = isFirst ? await this.protection.text(allowed) : '';
    return [projects, await this.backups.text(allowed), protection, await this.services.text(allowed), ...own].join('');
  }
}
