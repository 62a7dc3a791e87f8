import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { replaceFile } from '@incus/cluster/runtime/log/files.js';
import type { NotificationTargetRecord, ReportedFinding } from '@incus/db/repositories/server/notification-targets.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { readFile, rm } from '@incus/drivers/host/lanes/files.js';
import { Settings } from '../../core/config/settings.js';
import type { Look } from '../health/health.service.js';
import { Log } from '../../core/log.js';
import { StoreOf } from '../../core/store.port.js';
import { RESOLVED } from '../health/finding-ends.js';
import { FindingHistory } from './finding-history.js';
import { NotificationSender } from './notification-sender.js';
import { wishesOf } from './target-config.js';

interface Alarm {
  /** Differs for each loss of the quorum. */
  readonly revision: number;
  /** By the names of the targets. */
  readonly reported: Record<string, ReportedFinding[]>;
}

/** Reports a lost quorum, and its return. The database cannot record that, so the member that has reported it keeps a file. */
@Injectable()
export class QuorumAlarm {
  private history = new FindingHistory();
  private alarm: Alarm | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @Settings private readonly settings: Settings,
    @Inject(NotificationSender) private readonly sender: NotificationSender,
    @Log private readonly log: Log,
  ) {}

  private get path(): string {
    return join(this.settings.paths.databases, 'quorum-alarm.json');
  }

  async load(): Promise<void> {
    const text = await ifPresent(readFile(this.path, 'utf8'));
    if (text !== undefined) this.alarm = JSON.parse(text) as Alarm;
  }

  /** @param look Undefined unless this member speaks for a cluster without a quorum. */
  async review(targets: readonly NotificationTargetRecord[], look: Look | undefined, signal: AbortSignal): Promise<void> {
    if (look === undefined && this.alarm === undefined) return void (this.history = new FindingHistory());
    const findings = look?.findings.filter(({ check, severity }) => check === 'quorum' && severity === 'critical') ?? [];
    this.history.observe({ findings, members: [], endOf: () => RESOLVED }, performance.now());
    const { revision, reported: before } = this.alarm ?? { revision: this.store.revision, reported: {} };
    const entries = targets.map(async (target) => {
      const known = Object.hasOwn(before, target.name) ? (before[target.name] ?? []) : [];
      const { items, reported } = this.history.newsFor(known, wishesOf(target));
      if (items.length === 0) return [target.name, known] as const;
      const { hasArrived, error } = await this.sender.send(target, items, `quorum ${revision}`, signal);
      if (error !== '') this.log.warn({ target: target.name, reason: error }, 'could not send a notification about the quorum');
      return [target.name, hasArrived ? reported : known] as const;
    });
    const told = (await Promise.all(entries)).filter(([, reported]) => reported.length > 0);
    const alarm = told.length === 0 ? undefined : { revision, reported: Object.fromEntries(told) };
    if (JSON.stringify(alarm) === JSON.stringify(this.alarm)) return;
    this.alarm = alarm;
    await (alarm === undefined ? rm(this.path, { force: true }) : replaceFile(this.path, JSON.stringify(alarm)));
  }

  get isRaised(): boolean {
    return this.alarm !== undefined;
  }
}
