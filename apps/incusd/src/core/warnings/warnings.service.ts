import { randomUUID } from 'node:crypto';
import { Injectable } from '@nestjs/common';
import { Fault, faultFrom, invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Warning, WarningPut } from '@incus/api/server/warning.js';
import { isLastingWarning, WARNING_TYPES, type WarningEntity, type WarningKind } from '@incus/api/server/warning-types.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import {
  deleteWarning,
  getWarning,
  listWarnings,
  openWarnings,
  pruneWarnings,
  putWarning,
  type Resolved,
  setWarningStatus,
  warningKeyOf,
  type WarningRecord,
} from '@incus/db/repositories/server/warnings.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { LifecycleAction } from '@incus/api/server/lifecycle-actions.js';
import { type Caller, DEFAULT_PROJECT, link } from '../access/caller.js';
import { clock } from '../clock.js';
import { Loop } from '../loop.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';
import { lifecycleEvent } from '../events/event-hub.js';
import { Log } from '../log.js';
import { StoreOf } from '../store.port.js';
import { type TrustedClock, TrustedClockOf } from '../member/trusted-clock.js';

/** A member may have a warning for each of its instances. */
const RESOLVED_AT_ONCE = 500;

const DAY_MS = 24 * 3600 * 1000;
const RETRY_MS = 5_000;

/** Something a feature has to tell the operator about this member. */
export interface Report {
  readonly kind: WarningKind;
  readonly message: string;
  readonly entity?: { readonly type: WarningEntity; readonly id: number };
  /** Key of the project it is in. */
  readonly projectId?: number;
  /** It comes from work that is retried, so the same message again is not a new occurrence. */
  readonly isRetried?: boolean;
}

/** As the debugging interface takes it: -1 for no entity. */
export interface DebugWarning {
  readonly location: string;
  readonly project: string;
  readonly entity_type_code: number;
  readonly entity_id: number;
  readonly type_code: number;
  readonly message: string;
}

/**
 * `/1.0/warnings`: what is wrong and nobody asked about.
 *
 * 1. Reporting never fails: whoever reports has trouble enough. What could not be written is in the log.
 * 2. Reports are written one after the other, so that what was over stays over.
 * 3. What this member did not see again since it started is over; what has been over for a day is forgotten.
 * 4. A lasting warning is reported only once, so its write is retried while the database is unavailable. It is never over.
 */
@Injectable()
export class WarningsService {
  private readonly startedAt = clock.timestamp();
  private readonly pruning: Loop;
  private writing: Promise<void> = Promise.resolve();
  /** The writes of lasting warnings that found the database unavailable. */
  private readonly postponed: (() => Promise<void>)[] = [];
  private readonly retries = new Loop(
    async () => {
      for (const work of this.postponed.splice(0)) this.writeLasting(work);
    },
    (err) => this.log.error({ err }, 'could not store a warning'),
  );

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @TrustedClockOf trustedClock: TrustedClock,
    @Log private readonly log: Log,
  ) {
    this.pruning = trustedClock.sweeps('could not delete old warnings', async (nowMs) => {
      for (let hasMore = true; hasMore;) hasMore = await store.transaction(async (tx) => pruneWarnings(tx, nowMs, DAY_MS));
    });
  }

  /** After everything else has started and reported. */
  start(): void {
    this.resolve({ nodeId: this.thisMember.id, before: this.startedAt });
    this.pruning.every(DAY_MS);
  }

  async stop(): Promise<void> {
    await this.pruning.stop();
    await this.retries.stop();
    await this.writing;
  }

  async list(project: string | undefined): Promise<Warning[]> {
    return (await this.store.read((view) => listWarnings(view, project))).map((warning) => render(warning));
  }

  async get(uuid: string): Promise<Warning> {
    return render(await this.store.read((view) => getWarning(view, uuid)));
  }

  async setStatus(caller: Caller, uuid: string, { status }: WarningPut): Promise<void> {
    if (status !== 'new' && status !== 'acknowledged') {
      if (status !== 'resolved') throw invalid(`Invalid warning type ${quote(status)}`);
      throw new Fault('forbidden', 'Status may only be set to "acknowledge" or "new"');
    }
    const at = clock.timestamp();
    await this.store.transaction(async (tx) => {
      setWarningStatus(tx, uuid, status, at);
      tx.emit(warningEvent(caller, status === 'new' ? 'warning-reset' : 'warning-acknowledged', uuid));
    });
  }

  async remove(caller: Caller, uuid: string): Promise<void> {
    await this.store.transaction(async (tx) => {
      deleteWarning(tx, uuid);
      tx.emit(warningEvent(caller, 'warning-deleted', uuid));
    });
  }

  /** `POST /internal/debug/warnings`, for tests. */
  async create(given: DebugWarning): Promise<void> {
    const seen = { message: given.message, at: clock.timestamp(), uuid: randomUUID() };
    try {
      await this.store.transaction(async (tx) => {
        const { entity_type_code: entityType, entity_id: entityId, type_code: typeCode } = given;
        putWarning(tx, warningKeyOf(tx, { ...given, entityType, entityId, typeCode }), seen);
      });
    } catch (cause) {
      throw cause instanceof Fault ? faultFrom('Failed to create warning', cause) : cause;
    }
  }

  report({ kind, message, entity, projectId, isRetried }: Report): void {
    const seen = { message, isRetried, at: clock.timestamp(), uuid: randomUUID() };
    const { cluster } = this.store;
    const work = (): Promise<void> =>
      this.store.transaction(async (tx) => {
        // The server joined a cluster or left one since: what is wrong is reported again, with the keys of the database that it has now.
        const { id: nodeId } = this.thisMember;
        if (this.store.cluster === cluster && findNodeById(tx, nodeId) !== undefined)
          putWarning(tx, { kind, nodeId, projectId, entity }, seen);
      });
    if (isLastingWarning(kind)) this.writeLasting(work);
    else this.write(work);
  }

  /** It is over, if it ever was. Each member has its own part of a network or pool, so it resolves only its own warnings of those. */
  resolve(given: Resolved): void {
    const isPerMember = given.entity?.type === 'network' || given.entity?.type === 'storagePool';
    const at = clock.timestamp();
    this.write(async () => {
      const what = isPerMember ? { ...given, nodeId: this.thisMember.id } : given;
      const nowMs = clock.nowMs();
      // Most of the time there is nothing, and nothing to wait for.
      const count = this.store.readNow((view) => openWarnings(view, what, nowMs)).length;
      for (let left = count; left > 0; left -= RESOLVED_AT_ONCE)
        await this.store.transaction(async (tx) => {
          for (const uuid of openWarnings(tx, what, nowMs).slice(0, RESOLVED_AT_ONCE)) setWarningStatus(tx, uuid, 'resolved', at);
        });
    });
  }

  private writeLasting(work: () => Promise<void>): void {
    this.write(() =>
      work().catch((error: unknown) => {
        if (!(error instanceof Fault) || error.kind !== 'unavailable') throw error;
        this.log.warn({ reason: error.message }, 'could not store a warning; retrying');
        this.postponed.push(work);
        this.retries.after(RETRY_MS);
      }),
    );
  }

  private write(work: () => Promise<void>): void {
    this.writing = this.writing.then(work).catch((error: unknown) => this.log.error({ err: error }, 'could not store a warning'));
  }
}

const render = (warning: WarningRecord): Warning => {
  const { text, severity } = WARNING_TYPES[warning.kind];
  return {
    status: warning.status,
    uuid: warning.uuid,
    location: warning.location,
    project: warning.project,
    type: text,
    count: warning.count,
    first_seen_at: warning.firstSeenAt,
    last_seen_at: warning.lastSeenAt,
    last_message: warning.message,
    severity,
    entity_url: warning.entity === undefined ? '' : link(warning.entity.project, ...warning.entity.path),
  };
};

/** Warnings belong to the server; the contract announces them in the default project. */
const warningEvent = (caller: Caller, action: LifecycleAction, uuid: string) => ({
  ...lifecycleEvent(caller, { action, path: ['warnings', uuid] }),
  project: DEFAULT_PROJECT,
});
