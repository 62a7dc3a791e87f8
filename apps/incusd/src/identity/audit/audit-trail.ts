import { randomBytes } from 'node:crypto';
import { setImmediate as turn } from 'node:timers/promises';
import type { FastifyReply, FastifyRequest } from 'fastify';
import type { AuditEntry } from '@incus/api/access/audit.js';
import { expiryAfter } from '@incus/api/values/expiry.js';
import { appendAudit, type AuditRetention, countAudit, pruneAudit } from '@incus/db/repositories/access/audit.repository.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { clock } from '../../core/clock.js';
import { auditNoteOf } from '../../core/http/audit-notes.js';
import { type Auditor, type OwnAction, ownEntry } from '../../core/http/auditor.port.js';
import type { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { isBetweenMembers } from '../../core/member/internal-calls.js';
import type { Operation } from '../../core/operations/operation.js';
import { bounded, boundedObjects } from './bounded-entry.js';
import type { AuditJournal } from './journal.js';
import { RefusalLimit } from './refusal-limit.js';
import type { TrustedClock } from '../../core/member/trusted-clock.js';

/** Entries of so long become one transaction: nobody waits for them. */
const GATHERED_MS = 1000;
const RETRIED_MS = 10_000;
const ENTRIES_MAX = 500;

const PRUNED_MS = 3600_000;
/** Of one transaction. As many follow as it takes. */
const PRUNED_MAX = 1000;
/** Younger records stay despite `audit.max_records`. Otherwise a caller could erase its traces by sending many requests. */
const SAFE_MS = 7 * 24 * 3600_000;

interface Pending {
  readonly entry: AuditEntry;
  readonly isDone: boolean;
}

export interface AuditOptions {
  readonly store: Store;
  readonly journal: AuditJournal;
  readonly log: Log;
  readonly trustedClock: TrustedClock;
  readonly memberName: () => string;
  /** @returns Undefined when this member does not have it. */
  readonly operation: (id: string) => Operation | undefined;
}

/** Records every request that changes something: who, from where, what, and how it ended. */
export class AuditTrail implements Auditor {
  private readonly pending = new Map<string, Pending>();
  private readonly keys = new WeakMap<FastifyRequest, string>();
  /** Requests of strangers count only when they have ended: those that never do must not fill memory or the journal. */
  private readonly ofStrangers = new WeakMap<FastifyRequest, AuditEntry>();
  private readonly run = randomBytes(8).toString('hex');
  private readonly refusals = new RefusalLimit({
    newKey: () => this.nextKey(),
    update: (key, entry) => void this.pending.set(key, { entry, isDone: false }),
    finish: (key) => {
      const counted = this.pending.get(key);
      if (counted !== undefined && !this.storing.isStopped) this.put(counted.entry, true, key);
    },
  });
  private count = 0;
  /** After the stop, the next daemon finds the entries in the journal. */
  private readonly storing = new Loop(
    () => this.store(),
    (err) => this.options.log.error({ err }, 'could not store audit entries'),
  );
  private prunedAtMs = 0;
  private isFailing = false;

  constructor(private readonly options: AuditOptions) {}

  /** Takes over what an earlier daemon did not get to the database. */
  start(): void {
    for (const [key, entry] of this.options.journal.read()) this.pending.set(key, { entry, isDone: true });
    if (this.pending.size > 0) this.storing.after(0);
  }

  begun(request: FastifyRequest): void {
    if (!isChange(request)) return;
    const key = this.nextKey();
    this.keys.set(request, key);
    const entry = this.entryOf(request.caller, request.method, pathOf(request));
    if (entry.protocol === '') this.ofStrangers.set(request, entry);
    else this.put(entry, false, key);
  }

  ended(request: FastifyRequest, reply: FastifyReply): void {
    const key = this.keys.get(request);
    const begun = key === undefined ? undefined : (this.pending.get(key)?.entry ?? this.ofStrangers.get(request));
    if (key === undefined || begun === undefined) return;
    this.keys.delete(request);
    const status = reply.raw.statusCode;
    const note = auditNoteOf(request);
    // Anybody can send what is refused: strangers must not fill the log. Their failed logins are recorded up to a limit.
    if (request.caller.identity.kind === 'anonymous' && status >= 400 && (status !== 401 || note === undefined)) return;
    const entry = { ...begun, ...note, status, revision: this.options.store.revision };
    if (isRefusal(status)) return this.putRefusal(entry, key);
    const location = String(reply.getHeader('location') ?? '');
    const id = /^\/1\.0\/operations\/([^/?]+)$/.exec(location)?.[1] ?? '';
    const operation = id === '' ? undefined : this.options.operation(id);
    const objects = note?.objects ?? (id === '' && location !== '' ? [location] : objectsOf(operation));
    this.put({ ...entry, objects: boundedObjects(objects), operation: id }, true, key);
    if (operation?.isWork === true) void operation.done.then(() => this.finished(request.caller, operation));
  }

  refused(request: FastifyRequest, status: number): void {
    const caller = request.caller as Caller | null;
    if (caller === null || caller.identity.kind === 'anonymous' || !isChange(request)) return;
    this.putRefusal({ ...this.entryOf(caller, request.method, pathOf(request)), status });
  }

  opened(caller: Caller, protocol: string, path: string): void {
    this.put({ ...this.entryOf(caller, protocol.toUpperCase(), path), status: 101 }, true);
  }

  acted(action: OwnAction): void {
    const { memberName, store } = this.options;
    this.put(ownEntry(action, { at: clock.timestamp(), member: memberName(), revision: store.revision }), true);
  }

  /** Stores what there is. */
  async stop(): Promise<void> {
    await this.storing.stop();
    await this.store();
    this.options.journal.close();
  }

  private finished(caller: Caller, operation: Operation): void {
    const { status_code: status } = operation.render();
    const entry = this.entryOf(caller, 'DONE', `/1.0/operations/${operation.id}`);
    this.put(
      { ...entry, project: operation.project, status, objects: boundedObjects(objectsOf(operation)), operation: operation.id },
      true,
    );
  }

  private entryOf({ requestor, project }: Caller, method: string, path: string): AuditEntry {
    const { username: user, protocol, address } = requestor;
    return bounded({
      ...{ at: clock.timestamp(), member: this.options.memberName(), user, protocol, address, method, path, project },
      ...{ status: 0, objects: [], operation: '', revision: this.options.store.revision },
    });
  }

  private nextKey(): string {
    return `${this.run}-${++this.count}`;
  }

  private putRefusal(entry: AuditEntry, key = this.nextKey()): void {
    if (this.refusals.admits(entry)) return this.put(entry, true, key);
    this.pending.delete(key);
    // Storing also rewrites the journal: the request leaves it, and the count enters it.
    this.storing.after(GATHERED_MS);
  }

  private put(entry: AuditEntry, isDone: boolean, key = this.nextKey()): void {
    this.pending.set(key, { entry, isDone });
    this.options.journal.add(key, entry);
    if (isDone) this.storing.after(GATHERED_MS);
  }

  private async store(): Promise<void> {
    const done = [...this.pending].filter(([, { isDone }]) => isDone);
    try {
      for (let at = 0; at < done.length; at += ENTRIES_MAX) {
        const entries = new Map(done.slice(at, at + ENTRIES_MAX).map(([key, { entry }]) => [key, entry]));
        await this.options.store.transaction(async (tx) => appendAudit(tx, entries));
        for (const key of entries.keys()) this.pending.delete(key);
      }
      this.isFailing = false;
      this.options.journal.keep([...this.pending].map(([key, { entry }]) => [key, entry] as const));
      if (done.length > 0) await this.prune();
    } catch (error) {
      if (!this.isFailing) this.options.log.warn({ err: error }, 'could not store audit records; retrying every 10 s');
      this.isFailing = true;
      this.storing.after(RETRIED_MS);
    }
  }

  /** Removes what is older than `audit.retention` or beyond `audit.max_records`, and records that. */
  private async prune(): Promise<void> {
    const { trustedClock, store } = this.options;
    const nowMs = trustedClock.confirmedMs();
    const latestMs = trustedClock.latestMs();
    const config = globalConfigNow(store);
    const keptMs = (expiryAfter(new Date(nowMs), config.text('audit.retention'))?.getTime() ?? Number.POSITIVE_INFINITY) - nowMs;
    if (Math.abs(nowMs - this.prunedAtMs) < Math.min(PRUNED_MS, keptMs)) return;
    this.prunedAtMs = nowMs;
    if (keptMs <= nowMs) await this.pruneAll({ nowMs, keptMs, latestMs }, 0);
    const maxRecords = config.int('audit.max_records');
    if (maxRecords > 0 && store.readNow(countAudit) > maxRecords) await this.pruneAll({ nowMs, keptMs: SAFE_MS, latestMs }, maxRecords);
  }

  /** @param leftCount So many records stay, however old they are. */
  private async pruneAll(kept: AuditRetention, leftCount: number): Promise<void> {
    while ((await this.pruneSome(kept, leftCount)) && !this.storing.isStopped) await turn();
  }

  /** @returns Whether it removed any record. */
  private pruneSome(kept: AuditRetention, leftCount: number): Promise<boolean> {
    const { store, memberName } = this.options;
    const by = { at: clock.timestamp(), member: memberName() };
    const key = this.nextKey();
    return store.transaction(async (tx) => {
      const excess = countAudit(tx) - leftCount;
      // One more makes room for the record of this removal.
      const last = excess > 0 ? pruneAudit(tx, kept, Math.min(PRUNED_MAX, excess + 1)) : undefined;
      if (last === undefined) return false;
      const what = { method: 'PRUNE', path: '/1.0/x-audit', project: '', objects: [`${last.id}:${last.hash}`] };
      appendAudit(tx, new Map([[key, ownEntry(what, { ...by, revision: tx.revision })]]));
      return true;
    });
  }
}

/** Members ask each other for parts of what somebody asked one of them: that is recorded there. */
const isChange = (request: FastifyRequest): boolean =>
  request.method !== 'GET' &&
  request.method !== 'HEAD' &&
  request.caller.requestor.protocol !== 'cluster' &&
  !isBetweenMembers(request.url) &&
  request.routeOptions.config.changesNothing !== true;

/** Other failures of the server may come after a change, and always have a record. */
const isRefusal = (status: number): boolean => (status >= 400 && status < 500) || status === 501;

const pathOf = ({ url }: FastifyRequest): string => url.split('?')[0] ?? '';

const objectsOf = (operation: Operation | undefined): string[] => Object.values(operation?.render().resources ?? {}).flat();
