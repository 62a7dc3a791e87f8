import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import type { EndedOperation } from '@incus/api/server/operation.js';
import { isFinalStatus } from '@incus/api/values/envelope.js';
import { expiryAfter } from '@incus/api/values/expiry.js';
import { findProject, listProjects } from '@incus/db/repositories/projects/projects.repository.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type Caller, isTrusted } from '../../access/caller.js';
import { clock } from '../../clock.js';
import { Settings } from '../../config/settings.js';
import { Log } from '../../log.js';
import { nodeOfOperation } from '../../member/operation-id.js';
import { StoreOf } from '../../store.port.js';
import type { Operation } from '../operation.js';
import { OperationsService } from '../operations.service.js';
import { asInterrupted, type Belonging, entryInLine, entryOf, hashOf, type HistoryEntry, idInLine, lineOf } from './history-entry.js';
import { type HistoryFile, HistoryFiles } from './history-files.js';
import { type HistoryQuery, latest, positionOf } from './history-query.js';
import { HistoryView } from './history-view.js';
import { holderOf } from './name-holder.js';
import { clientOf } from '../work-scheduler.js';
import { type TrustedClock, TrustedClockOf } from '../../member/trusted-clock.js';

/** For so long after its start, a daemon answers for the operations of the one before as for its own. */
const AFTER_RESTART_MS = 60_000;
/** It does so for operations that ended this recently, whatever the retention is. */
const RECENT_MS = 3600_000;
/** And for about so many of them. */
const RECENT_MAX = 5000;
/** The times of files come from a coarser clock. */
const FILE_TIME_LAG_MS = 1000;

const NAME_TABLES: ReadonlySet<string> = new Set(['projects', 'auth_tokens', 'auth_former_users']);

const endMsOf = ({ operation }: HistoryEntry): number => Date.parse(operation.updated_at);

/**
 * The ended operations of this member. Each operation writes a line when it begins and one when it ends. One whose last line is the
 * first kind, in a file of an earlier daemon, was interrupted: so the start has nothing to read or repair.
 */
@Injectable()
export class OperationHistory {
  private readonly running = new Map<string, HistoryEntry>();
  private readonly belongings = new WeakMap<Operation, Belonging>();
  private readonly files: HistoryFiles;
  /** The operations for {@link beforeRestart}, by their ids. Read once, at the first request. */
  private earlier: Promise<ReadonlyMap<string, HistoryEntry>> | undefined;
  /** By `performance.now`. */
  private restartEndsMs = Number.POSITIVE_INFINITY;
  private restartTimer: NodeJS.Timeout | undefined;

  constructor(
    @Inject(OperationsService) private readonly operations: OperationsService,
    @StoreOf private readonly store: Store,
    @Settings settings: Settings,
    @TrustedClockOf trustedClock: TrustedClock,
    @Log private readonly log: Log,
  ) {
    this.files = new HistoryFiles({
      directory: join(settings.paths.databases, 'operations'),
      log,
      carriedOver: () => [...this.running.values()].map(lineOf),
      retention: () => {
        const nowMs = trustedClock.confirmedMs();
        return { nowMs, keptMs: Math.max(this.keptMs(nowMs), RECENT_MS) };
      },
    });
    operations.onBeginOrEnd = (operation) => this.record(operation);
    const follow = (): void => this.followNames();
    store.watch(({ changes }) => void (changes.some(({ table }) => NAME_TABLES.has(table)) && follow()), { onGap: follow });
  }

  start(): void {
    this.restartEndsMs = performance.now() + AFTER_RESTART_MS;
    this.restartTimer = clock.after(AFTER_RESTART_MS, () => void (this.earlier = Promise.resolve(new Map())));
  }

  /** Operations that end later are still recorded. */
  stop(): Promise<void> {
    clearTimeout(this.restartTimer);
    return this.files.drain();
  }

  /** Those of the caller's project and of the server itself, the latest first. @throws Fault `too-many`, as does {@link find} */
  list(caller: Caller, query: HistoryQuery): Promise<EndedOperation[]> {
    return this.operations.scheduler.run('historySearch', { owner: clientOf(caller), signal: caller.signal }, () =>
      this.search(caller, query),
    );
  }

  private async search(caller: Caller, { limit, status, before }: HistoryQuery): Promise<EndedOperation[]> {
    const view = this.viewOf(caller);
    const seen = new Set<string>();
    let found: EndedOperation[] = [];
    let fromMs = this.expiredBeforeMs();
    for await (const file of this.files.newestFirst()) {
      if (file.modifiedMs + FILE_TIME_LAG_MS < fromMs || caller.signal.aborted) break;
      for (const entry of endedIn((await file.read()).toString().split('\n'), file, seen)) {
        const { operation } = entry;
        if (endMsOf(entry) < fromMs || (status !== '' && operation.status.toLowerCase() !== status)) continue;
        if ((before !== undefined && positionOf(operation) >= before) || !view.isInScope(entry)) continue;
        const shown = view.render(entry);
        if (shown !== undefined) found.push(shown);
      }
      found = latest(found, limit);
      const last = found[limit - 1];
      if (last !== undefined) fromMs = Date.parse(last.updated_at);
    }
    return found;
  }

  /** @returns Undefined also for an operation that the caller must not see. */
  async find(caller: Caller, id: string): Promise<EndedOperation | undefined> {
    const entry =
      nodeOfOperation(id) === undefined
        ? undefined
        : await this.operations.scheduler.run('historySearch', { owner: clientOf(caller), signal: caller.signal }, () => this.lookUp(id));
    return entry === undefined || endMsOf(entry) < this.expiredBeforeMs() ? undefined : this.viewOf(caller).render(entry);
  }

  /**
   * Shortly after a start: an operation of an earlier daemon, for a client that has not got its result yet. It never waits for searches.
   * @param secret Admits an untrusted caller.
   */
  async beforeRestart(caller: Caller, id: string, secret = ''): Promise<Pick<HistoryEntry, 'operation' | 'failure'> | undefined> {
    if (performance.now() > this.restartEndsMs || (!isTrusted(caller) && secret === '')) return undefined;
    this.earlier ??= this.readEarlier();
    const entry = (await this.earlier).get(id);
    if (entry === undefined) return undefined;
    const isAllowed = isTrusted(caller) ? this.viewOf(caller).render(entry) !== undefined : entry.secretHash === hashOf(secret);
    return isAllowed ? entry : undefined;
  }

  private async readEarlier(): Promise<Map<string, HistoryEntry>> {
    const entries = new Map<string, HistoryEntry>();
    const seen = new Set<string>();
    const fromMs = clock.nowMs() - RECENT_MS;
    for await (const file of this.files.newestFirst()) {
      if (file.isOwn) continue;
      // The newest file has all operations that the last daemon left unfinished, however old it is.
      if (seen.size >= RECENT_MAX || (seen.size > 0 && file.modifiedMs + FILE_TIME_LAG_MS < fromMs)) break;
      for (const entry of endedIn((await file.read()).toString().split('\n'), file, seen))
        if (entry.isInterrupted === true || endMsOf(entry) >= fromMs) entries.set(entry.operation.id, entry);
    }
    return entries;
  }

  private async lookUp(id: string): Promise<HistoryEntry | undefined> {
    for await (const file of this.files.newestFirst()) {
      const bytes = await file.read();
      if (!bytes.includes(id)) continue;
      const lines = bytes
        .toString()
        .split('\n')
        .filter((line) => idInLine(line) === id);
      const seen = new Set<string>();
      const [entry] = endedIn(lines, file, seen);
      if (seen.has(id)) return entry;
    }
    return undefined;
  }

  /** Tokens do no work, and some of them outlive the daemon. */
  private record(operation: Operation): void {
    try {
      const belonging = this.belongings.get(operation) ?? this.identify(operation);
      this.belongings.set(operation, belonging);
      if (!operation.isWork) return;
      this.running.delete(operation.id);
      const entry = entryOf(operation, belonging);
      this.files.append(lineOf(entry));
      if (!operation.isFinal) this.running.set(operation.id, entry);
    } catch (error) {
      this.log.warn({ err: error, operation: operation.id }, 'could not record an operation in the history');
    }
  }

  private identify({ project: name, caller }: Operation): Belonging {
    return this.store.readNow((view) => ({
      project: { name, id: name === '' ? undefined : findProject(view, name)?.id, cluster: this.store.cluster },
      holder: caller && holderOf(view, caller.requestor).id,
    }));
  }

  /** An operation in memory follows the rename of its project, and does not pass to the next project, token or user of a name. */
  private followNames(): void {
    const projects = this.projectNames();
    for (const operation of this.operations.all()) {
      const [belonging, requestor] = [this.belongings.get(operation), operation.caller?.requestor];
      if (belonging === undefined) continue;
      const { project, holder } = belonging;
      if (project.id !== undefined && project.cluster === this.store.cluster) operation.project = projects.get(project.id) ?? '';
      if (requestor !== undefined && this.store.readNow((view) => holderOf(view, requestor)).id !== holder) operation.disown();
    }
  }

  private projectNames(): Map<number, string> {
    return new Map(this.store.readNow(listProjects).map(({ id, name }) => [id, name]));
  }

  private viewOf(caller: Caller): HistoryView {
    const holder = this.store.readNow((view) => holderOf(view, caller.requestor));
    return new HistoryView(caller, this.store.cluster, this.projectNames(), holder);
  }

  private expiredBeforeMs(): number {
    const nowMs = clock.nowMs();
    return nowMs - this.keptMs(nowMs);
  }

  private keptMs(nowMs: number): number {
    const retention = globalConfigNow(this.store).text('operations.retention');
    const keptMs = (expiryAfter(new Date(nowMs), retention)?.getTime() ?? Number.NaN) - nowMs;
    // A retention beyond the range of dates is no number.
    return Number.isNaN(keptMs) ? nowMs : keptMs;
  }
}

/** The operations whose last line is among these. @param seen Ids that newer files have; gets those of this one. */
function endedIn(lines: readonly string[], file: HistoryFile, seen: Set<string>): HistoryEntry[] {
  return lines.toReversed().flatMap((line) => {
    const entry = line === '' || seen.has(idInLine(line)) ? undefined : entryInLine(line);
    if (entry === undefined) return [];
    seen.add(entry.operation.id);
    if (isFinalStatus(entry.operation.status_code)) return [entry];
    return file.isOwn ? [] : [asInterrupted(entry, file.modifiedMs)];
  });
}
