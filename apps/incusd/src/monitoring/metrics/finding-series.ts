import type { HealthReport } from '@incus/api/cluster/health.js';
import { gaugeText, type Sample, seriesText } from './exposition.js';

/** It knows no check by name, so a new check needs no code here. The label `member` is that of the scraped target. */
export function findingSeries(report: Pick<HealthReport, 'findings' | 'omitted_findings' | 'checked_at'>): string {
  const samples = new Map<string, Sample>();
  for (const { check, severity, member: location, entity_url: entity } of report.findings) {
    const labels = { check, entity, location, severity };
    const key = JSON.stringify(labels);
    samples.set(key, [labels, Number(samples.get(key)?.[1] ?? 0) + 1]);
  }
  return [
    gaugeText('incus_health_findings', 'Findings of a health check about one object.', [...samples.values()]),
    seriesText('incus_health_omitted_findings', 'gauge', 'Findings beyond the limit of their check.', report.omitted_findings),
    seriesText('incus_health_checked_timestamp_seconds', 'gauge', 'When health was last checked.', Date.parse(report.checked_at) / 1000),
  ].join('');
}
