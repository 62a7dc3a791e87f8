import { randomBytes } from 'node:crypto';
import type { FastifyReply, FastifyRequest } from 'fastify';
import type { AuditEntry } from '@incus/api/audit.js';
import { expiryAfter } from '@incus/api/expiry.js';
import { ServerConfigValues } from '@incus/api/server-config.js';
import { appendAudit, pruneAudit } from '@incus/db/repositories/audit.repository.js';
import { serverConfigNow } from '@incus/db/repositories/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../access/caller.js';
import type { Auditor } from '../http/auditor.port.js';
import type { Log } from '../log.js';
import { isBetweenMembers } from '../member/internal-calls.js';
import type { Operation } from '../operations/operation.js';
import { port } from '../port.js';
import type { AuditJournal } from './journal.js';

/** Entries of so long become one transaction: nobody waits for them. */
const GATHERED_MS = 1000;
const RETRIED_MS = 10_000;
const ENTRIES_MAX = 500;

const PRUNED_MS = 3600_000;
const PRUNED_MAX = 5000;

interface Pending {
  readonly entry: AuditEntry;
  readonly isDone: boolean;
}

export interface AuditOptions {
  readonly store: Store;
  readonly journal: AuditJournal;
  readonly log: Log;
  readonly memberName: () => string;
  /** @returns Undefined when this member does not have it. */
  readonly operation: (id: string) => Operation | undefined;
}

/** Records every request that changes something: who, from where, what, and how it ended. */
export class AuditTrail implements Auditor {
  private readonly pending = new Map<string, Pending>();
  private readonly keys = new WeakMap<FastifyRequest, string>();
  private readonly run = randomBytes(8).toString('hex');
  private count = 0;
  private timer: NodeJS.Timeout | undefined;
  private storing: Promise<void> | undefined;
  private prunedAtMs = 0;
  private isStopped = false;
  private isFailing = false;

  constructor(private readonly options: AuditOptions) {}

  /** Takes over what an earlier daemon did not get to the database. */
  start(): void {
    for (const [key, entry] of this.options.journal.read()) this.pending.set(key, { entry, isDone: true });
    if (this.pending.size > 0) this.storeAfter(0);
  }

  begun(request: FastifyRequest): void {
    if (!isChange(request)) return;
    const key = this.nextKey();
    this.keys.set(request, key);
    this.put(this.entryOf(request.caller, request.method, pathOf(request)), false, key);
  }

  ended(request: FastifyRequest, reply: FastifyReply): void {
    const key = this.keys.get(request);
    const begun = key === undefined ? undefined : this.pending.get(key);
    if (key === undefined || begun === undefined) return;
    const status = reply.raw.statusCode;
    // Anybody can send what is refused: strangers must not fill the log.
    if (request.caller.identity.kind === 'anonymous' && status >= 400) return void this.pending.delete(key);
    const location = String(reply.getHeader('location') ?? '');
    const id = /^\/1\.0\/operations\/([^/?]+)$/.exec(location)?.[1] ?? '';
    const operation = id === '' ? undefined : this.options.operation(id);
    const objects = id === '' && location !== '' ? [location] : objectsOf(operation);
    this.put({ ...begun.entry, status, objects, operation: id, revision: this.options.store.revision }, true, key);
    if (operation?.isWork === true) void operation.done.then(() => this.finished(request.caller, operation));
  }

  refused(request: FastifyRequest, status: number): void {
    const caller = request.caller as Caller | null;
    if (caller === null || caller.identity.kind === 'anonymous' || !isChange(request)) return;
    this.put({ ...this.entryOf(caller, request.method, pathOf(request)), status }, true);
  }

  opened(caller: Caller, protocol: string, path: string): void {
    this.put({ ...this.entryOf(caller, protocol.toUpperCase(), path), status: 101 }, true);
  }

  /** Stores what there is. */
  async stop(): Promise<void> {
    this.isStopped = true;
    clearTimeout(this.timer);
    await this.storing;
    await this.store();
    this.options.journal.close();
  }

  private finished(caller: Caller, operation: Operation): void {
    const { status_code: status } = operation.render();
    const entry = this.entryOf(caller, 'DONE', `/1.0/operations/${operation.id}`);
    this.put({ ...entry, project: operation.project, status, objects: objectsOf(operation), operation: operation.id }, true);
  }

  private entryOf({ requestor, project }: Caller, method: string, path: string): AuditEntry {
    const { username: user, protocol, address } = requestor;
    return {
      ...{ at: new Date().toISOString(), member: this.options.memberName(), user, protocol, address, method, path, project },
      ...{ status: 0, objects: [], operation: '', revision: this.options.store.revision },
    };
  }

  private nextKey(): string {
    return `${this.run}-${++this.count}`;
  }

  private put(entry: AuditEntry, isDone: boolean, key = this.nextKey()): void {
    this.pending.set(key, { entry, isDone });
    // Most of what strangers send is refused. It must not fill the disk, so only how it ended is written.
    if (entry.protocol === '' && !isDone) return;
    try {
      this.options.journal.add(key, entry);
    } catch (error) {
      this.options.log.error({ err: error }, 'could not write to the audit journal; entries are lost if the daemon is killed now');
    }
    if (isDone) this.storeAfter(GATHERED_MS);
  }

  private storeAfter(delayMs: number): void {
    if (this.isStopped) return; // the next daemon finds it in the journal
    this.timer ??= setTimeout(() => {
      this.timer = undefined;
      this.storing = this.store().finally(() => {
        this.storing = undefined;
      });
    }, delayMs).unref();
  }

  private async store(): Promise<void> {
    const done = [...this.pending].filter(([, { isDone }]) => isDone).slice(0, ENTRIES_MAX);
    if (done.length === 0) return;
    const entries = new Map(done.map(([key, { entry }]) => [key, entry]));
    try {
      await this.options.store.transaction(async (tx) => appendAudit(tx, entries));
      this.isFailing = false;
      for (const key of entries.keys()) this.pending.delete(key);
      this.options.journal.keep([...this.pending].map(([key, { entry }]) => [key, entry] as const));
      await this.prune();
      if ([...this.pending.values()].some(({ isDone }) => isDone)) this.storeAfter(GATHERED_MS);
    } catch (error) {
      if (!this.isFailing) this.options.log.warn({ err: error }, 'could not store audit records; retrying every 10 s');
      this.isFailing = true;
      this.storeAfter(RETRIED_MS);
    }
  }

  /** Removes what is older than `audit.retention`, and records that. */
  private async prune(): Promise<void> {
    const now = Date.now();
    if (now - this.prunedAtMs < PRUNED_MS) return;
    this.prunedAtMs = now;
    const { store, memberName } = this.options;
    const retention = new ServerConfigValues(serverConfigNow(store)).text('audit.retention');
    const keptMs = (expiryAfter(new Date(now), retention)?.getTime() ?? Number.POSITIVE_INFINITY) - now;
    if (keptMs > now) return;
    const before = new Date(now - keptMs).toISOString();
    const by = { at: new Date(now).toISOString(), member: memberName(), user: '', protocol: 'cluster', address: '' };
    const key = this.nextKey();
    await store.transaction(async (tx) => {
      const last = pruneAudit(tx, before, PRUNED_MAX);
      if (last === undefined) return;
      const what = { method: 'PRUNE', path: '/1.0/x-audit', project: '', status: 200, objects: [`${last.id}:${last.hash}`], operation: '' };
      appendAudit(tx, new Map([[key, { ...by, ...what, revision: tx.revision }]]));
    });
  }
}
export const AuditTrailOf = port('AuditTrail');

/** Members ask each other for parts of what somebody asked one of them: that is recorded there. */
const isChange = ({ method, url, caller }: FastifyRequest): boolean =>
  method !== 'GET' && method !== 'HEAD' && caller.requestor.protocol !== 'cluster' && !isBetweenMembers(url);

const pathOf = ({ url }: FastifyRequest): string => url.split('?')[0] ?? '';

const objectsOf = (operation: Operation | undefined): string[] => Object.values(operation?.render().resources ?? {}).flat();
