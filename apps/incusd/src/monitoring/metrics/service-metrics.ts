import { Inject, Injectable } from '@nestjs/common';
import { HealthMonitor } from '../../instances/health-checks/health-monitor.js';
import { healthCheckSeries } from './health-check-series.js';
import { RouteCertificateMetrics } from './route-certificate-metrics.js';
import { RouteMetrics } from './route-metrics.js';
import { FailedEnds } from '../../instances/ends/failed-ends.js';
import { endSeries } from './end-series.js';

/** How the services in instances do: their health checks, failures and routes. */
@Injectable()
export class ServiceMetrics {
  constructor(
    @Inject(HealthMonitor) private readonly health: HealthMonitor,
    @Inject(RouteMetrics) private readonly routes: RouteMetrics,
    @Inject(RouteCertificateMetrics) private readonly certificates: RouteCertificateMetrics,
    @Inject(FailedEnds) private readonly ends: FailedEnds,
  ) {}

  /** @param allowed The projects of a restricted caller. @param isClusterWide Also the series that are the same on all members. */
  async pieces(allowed: ReadonlySet<string> | undefined, isClusterWide: boolean): Promise<Buffer[]> {
    const certificates = allowed === undefined && isClusterWide ? await this.certificates.pieces() : [];
    const ends = endSeries([...(await this.ends.read()).values()], allowed);
    return [Buffer.from(healthCheckSeries(this.health.all(), allowed) + ends), ...(await this.routes.pieces(allowed)), ...certificates];
  }
}
