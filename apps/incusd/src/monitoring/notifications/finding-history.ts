import type { HealthFinding, HealthSeverity } from '@incus/api/cluster/health.js';
import type { NotificationItem } from '@incus/api/cluster/notification-target.js';
import type { ReportedFinding } from '@incus/db/repositories/server/notification-targets.repository.js';
import { closed, type FindingEnd, RESOLVED, type Subject } from '../health/finding-ends.js';
import type { Look } from '../health/health.service.js';
import { FINDINGS_PER_CHECK } from '../health/judge.js';
import type { Wishes } from './target-config.js';

/** Messages change with every look, because they have ages and sizes. So the findings of a check about an object count as one. */
const keyOf = ({ check, member, entity_url }: Subject, level: HealthSeverity): string => JSON.stringify([check, member, entity_url, level]);

/** A critical finding also counts at the level `warning`. */
const LEVELS: Readonly<Record<HealthSeverity, readonly HealthSeverity[]>> = { critical: ['critical', 'warning'], warning: ['warning'] };

/** The longest delay of a target. */
const REMEMBERED_MS = 86_400_000;

export interface News {
  readonly items: NotificationItem[];
  /** What the target knows once it has the items. */
  readonly reported: ReportedFinding[];
}

/** Since when each finding has been there, or gone, as one member has seen it. Times are those of a monotonic clock. */
export class FindingHistory {
  private present = new Map<string, { readonly sinceMs: number; readonly findings: HealthFinding[] }>();
  private readonly goneSinceMs = new Map<string, number>();
  private last: Look = { findings: [], members: [], endOf: () => RESOLVED };
  private firstMs: number | undefined;
  private nowMs = 0;

  observe(look: Look, nowMs: number): void {
    const before = this.present;
    this.present = new Map();
    for (const finding of look.findings)
      for (const key of LEVELS[finding.severity].map((level) => keyOf(finding, level))) {
        const findings = [...(this.present.get(key)?.findings ?? []), finding];
        this.present.set(key, { sinceMs: before.get(key)?.sinceMs ?? nowMs, findings });
      }
    for (const key of before.keys()) if (!this.present.has(key)) this.goneSinceMs.set(key, nowMs);
    for (const [key, sinceMs] of this.goneSinceMs) if (nowMs - sinceMs > REMEMBERED_MS) this.goneSinceMs.delete(key);
    // What a member has is unknown while it cannot be checked, and it may need a moment afterwards.
    for (const { name } of this.last.members.filter(({ checked }) => !checked)) this.goneSinceMs.set(name, nowMs);
    [this.last, this.nowMs] = [look, nowMs];
    this.firstMs ??= nowMs;
  }

  /** What a target must be told, if it has got `known`. The most urgent comes first. */
  newsFor(known: readonly ReportedFinding[], wishes: Wishes): News {
    const told = new Map(known.map((finding) => [keyOf(finding, 'warning'), finding]));
    const subjects = new Map<string, Subject>([
      ...this.last.findings.map((finding) => [keyOf(finding, 'warning'), finding] as const),
      ...told,
    ]);
    const news: News = { items: [], reported: [] };
    for (const [key, subject] of subjects) {
      const before = told.get(key);
      const severity = this.levelOf(subject, before, wishes);
      if (severity === undefined) {
        if (before === undefined) continue;
        const end = this.endOf(before);
        if (end.state === 'open') news.reported.push(before);
        else news.items.push(ended(before, end));
        continue;
      }
      const findings = this.present.get(keyOf(subject, wishes.severity))?.findings ?? [];
      const isWorse = before === undefined || findings.length > before.count || (severity === 'critical' && before.severity !== severity);
      if (isWorse) news.items.push(...findings.map((finding) => ({ ...finding, state: 'firing' as const })));
      const { check, member, entity_url } = subject;
      const message = isWorse ? (findings[0]?.message ?? '') : before.message;
      news.reported.push({ check, member, entity_url, severity, message, count: Math.max(findings.length, before?.count ?? 0) });
    }
    const rank = ({ state, severity }: NotificationItem): number => (state !== 'firing' ? 2 : Number(severity === 'warning'));
    news.items.sort((a, b) => rank(a) - rank(b));
    return news;
  }

  /** The highest level that has lasted long enough, or that was reported and has not been gone for long enough. */
  private levelOf(subject: Subject, before: ReportedFinding | undefined, { severity, delayMs }: Wishes): HealthSeverity | undefined {
    const wanted: readonly HealthSeverity[] = severity === 'critical' ? ['critical'] : LEVELS.critical;
    return wanted.find((level) => {
      const key = keyOf(subject, level);
      const sinceMs = this.present.get(key)?.sinceMs;
      const wasReported = before !== undefined && LEVELS[before.severity].includes(level);
      if (sinceMs !== undefined) return wasReported || this.nowMs - sinceMs >= delayMs;
      const goneMs = Math.max(this.goneSinceMs.get(key) ?? this.firstMs ?? 0, this.goneSinceMs.get(subject.member) ?? 0);
      return wasReported && (this.isHidden(subject) || this.nowMs - goneMs < delayMs);
    });
  }

  private endOf(subject: Subject): FindingEnd {
    const [milder] = this.present.get(keyOf(subject, 'warning'))?.findings ?? [];
    return milder === undefined ? this.last.endOf(subject) : closed('It is now a warning');
  }

  /** The last report cannot tell whether such a finding is gone. */
  private isHidden({ check, member }: Subject): boolean {
    const { members, findings } = this.last;
    if (check !== 'member' && members.some(({ name, checked }) => name === member && !checked)) return true;
    return findings.filter((finding) => finding.check === check).length >= FINDINGS_PER_CHECK;
  }
}

const ended = ({ check, severity, member, entity_url, message }: ReportedFinding, end: FindingEnd): NotificationItem => ({
  ...{ check, severity, member, entity_url, advice: '', commands: [] },
  ...(end.state === 'closed' ? { state: 'closed', message: `${end.reason}. The finding was: ${message}` } : { state: 'resolved', message }),
});
