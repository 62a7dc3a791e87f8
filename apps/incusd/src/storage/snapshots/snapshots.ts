import { randomBytes } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { expiryAfter, expiryOf } from '@incus/api/values/expiry.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { clock } from '../../core/clock.js';
import type { Operation, OperationShown } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { StoreOf } from '../../core/store.port.js';
import { ReservedNames } from '../core/reserved-names.js';
import type { SnapshotKind, SnapshotOwner, StoredSnapshot, WantedSnapshot } from './snapshot-kind.js';
import { nextSnapshotName } from './snapshot-name.js';
import { ForeignObjects } from '../core/foreign-objects.port.js';
import { ChangeRunner } from '../../core/changes/change-runner.js';
import type { Step } from '../../core/changes/step.js';
import { type SnapshotDifference, snapshotTime } from './compare-snapshots.js';
import { type TrustedClock, TrustedClockOf } from '../../core/member/trusted-clock.js';
import { warningThrough } from '../../core/operations/operation-warnings.js';

/** A snapshot as a request describes it. */
export interface RequestedSnapshot {
  /** Empty: by `snapshots.pattern`. */
  readonly name: string;
  /** Null: by the configuration. */
  readonly expiresAt: string | null;
  readonly stateful: boolean;
  /** `snapshots.expiry.manual` does not apply. */
  readonly isScheduled?: boolean;
}

/** A snapshot by the owner's configuration alone. */
export const UNNAMED: RequestedSnapshot = { name: '', expiresAt: null, stateful: false, isScheduled: true };

/**
 * Takes, renames and deletes snapshots of instances and of custom volumes.
 *
 * A snapshot is copied first and its row comes last; when it is deleted, the row goes first
 * (`docs/decisions/0002-directory-first-row-last.md`).
 */
@Injectable()
export class Snapshots {
  private readonly reserved = new ReservedNames();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @ForeignObjects private readonly foreign: ForeignObjects,
    @TrustedClockOf private readonly trustedClock: TrustedClock,
  ) {}

  /** @param shown What the operation shows besides its description, by the snapshot's name. */
  create<O extends SnapshotOwner>(
    caller: Caller,
    kind: SnapshotKind<O>,
    owner: O,
    post: RequestedSnapshot,
    shown: (name: string) => OperationShown,
  ): Operation {
    const wanted = this.plan(kind, owner, post);
    return this.reserved.during(kind.key(owner.id), wanted.name, (release) =>
      this.operations.begin(caller, {
        ...shown(wanted.name),
        description: kind.texts.take,
        run: (operation, signal) => this.take(warningThrough(operation, caller), kind, owner, wanted, signal).finally(release),
      }),
    );
  }

  async takeScheduled(kind: SnapshotKind, owner: SnapshotOwner, signal: AbortSignal): Promise<void> {
    const wanted = this.plan(kind, owner, UNNAMED);
    await this.reserved.during(kind.key(owner.id), wanted.name, (release) =>
      this.take(undefined, kind, owner, wanted, signal).finally(release),
    );
  }

  /** Chooses name and expiry, by the request or the owner's configuration. @throws Fault */
  plan<O extends SnapshotOwner>(kind: SnapshotKind<O>, owner: O, post: RequestedSnapshot): WantedSnapshot {
    const now = clock.now();
    const config = kind.config(owner);
    const name = post.name === '' ? this.nextName(kind, owner, config['snapshots.pattern'] ?? '', now) : post.name;
    kind.checkName(owner, name);
    const age = (post.isScheduled ? '' : config['snapshots.expiry.manual']) || (config['snapshots.expiry'] ?? '');
    const from = new Date(this.trustedClock.latestMs());
    const expiresAt = post.expiresAt === null ? expiryAfter(from, age)?.toISOString() : expiryOf(post.expiresAt);
    return { name, expiresAt, stateful: post.stateful };
  }

  /** Must be called while nothing else changes the owner, as inside of {@link SnapshotKind.exclusive}. */
  takeLocked<O extends SnapshotOwner>(
    caller: Caller | undefined,
    kind: SnapshotKind<O>,
    owner: O,
    wanted: WantedSnapshot,
    signal: AbortSignal,
  ): Promise<void> {
    return this.reserved.during(kind.key(owner.id), wanted.name, (release) =>
      this.takeNow(caller, kind, owner, wanted, signal).finally(release),
    );
  }

  async rename(
    caller: Caller,
    kind: SnapshotKind,
    owner: SnapshotOwner,
    snapshot: Pick<StoredSnapshot, 'id' | 'name'>,
    newName: string,
  ): Promise<void> {
    await kind.exclusive(owner, async (now) => {
      const current = this.current(kind, now, snapshot);
      const { name } = current;
      if (this.isStored(kind, now, newName)) throw kind.nameTaken(now, newName, 'rename');
      await kind.withRecords(now, { action: 'rename', name, newName }, (records) =>
        this.changes.run([
          { records, apply: () => kind.renameCopy(now, name, newName), rows: (tx) => kind.renameRow(tx, caller, now, current, newName) },
        ]),
      );
    });
  }

  /** @param caller Undefined: the daemon itself. */
  async remove(
    caller: Caller | undefined,
    kind: SnapshotKind,
    owner: SnapshotOwner,
    snapshot: Pick<StoredSnapshot, 'id' | 'name'>,
  ): Promise<void> {
    await kind.exclusive(owner, async (now) => {
      const current = this.current(kind, now, snapshot);
      await this.foreign.check(kind.volume(now), { action: 'delete', snapshot: current.name });
      await kind.withRecords(now, { action: 'delete', name: current.name }, (removes) =>
        this.changes.run([{ removes, rows: (tx) => kind.deleteRow(tx, caller, now, current) }]),
      );
    });
  }

  /**
   * The steps that go before the transfer of a refresh. The commit deletes the extra snapshots; one whose name is needed is set aside until
   * then. Call it while holding the owner's lock.
   * @throws Fault if the pool would refuse the refresh
   */
  async planRefresh<O extends SnapshotOwner>(
    caller: Caller,
    kind: SnapshotKind<O>,
    owner: O,
    { missing, extra }: SnapshotDifference,
  ): Promise<readonly Step[]> {
    await this.foreign.check(kind.volume(owner), { action: 'replace' });
    for (const { name } of extra) await this.foreign.check(kind.volume(owner), { action: 'delete', snapshot: name });
    const added = missing.filter(({ name }) => !extra.some((one) => one.name === name));
    // As in `takeNow`.
    for (const { name } of added) if (await kind.isOnDisk(owner, name)) throw kind.nameTaken(owner, name, 'take');
    const removals = extra.map((snapshot): Step => {
      const { id, name } = snapshot;
      const record = kind.record(owner, name);
      const rows = (tx: Tx): Promise<void> => kind.deleteRow(tx, caller, owner, snapshot);
      if (!missing.some((one) => one.name === name)) return { removes: [record], rows };
      const aside = `replaced-${randomBytes(6).toString('hex')}`;
      return { records: [{ ...record, replaces: { id, aside } }], apply: () => kind.renameCopy(owner, name, aside), rows };
    });
    return [...removals, { records: added.map(({ name }) => kind.record(owner, name)) }];
  }

  private take<O extends SnapshotOwner>(
    caller: Caller | undefined,
    kind: SnapshotKind<O>,
    owner: O,
    wanted: WantedSnapshot,
    signal: AbortSignal,
  ): Promise<void> {
    return kind.exclusive(owner, (now) => this.takeNow(caller, kind, now, wanted, signal));
  }

  private async takeNow<O extends SnapshotOwner>(
    caller: Caller | undefined,
    kind: SnapshotKind<O>,
    owner: O,
    wanted: WantedSnapshot,
    signal: AbortSignal,
  ): Promise<void> {
    const { name } = wanted;
    kind.checkTaking(owner, wanted);
    // A directory without a row is left for the operator: with a journal record, recovery would remove it.
    if (this.isStored(kind, owner, name) || (await kind.isOnDisk(owner, name))) throw kind.nameTaken(owner, name, 'take');
    const createdAt = snapshotTime(clock.nowMs());
    const rows = (tx: Tx): Promise<void> => kind.insertRow(tx, caller, owner, { ...wanted, createdAt });
    await kind.withRecords(owner, { action: 'take', name }, (records) =>
      this.changes.run([{ records, apply: () => kind.copy(caller, owner, wanted, signal), rows }]),
    );
  }

  private nextName(kind: SnapshotKind, owner: SnapshotOwner, pattern: string, now: Date): string {
    const stored = this.store.readNow((view) => kind.list(view, owner.id)).map(({ name }) => name);
    return nextSnapshotName(pattern, [...stored, ...this.reserved.of(kind.key(owner.id))], now);
  }

  private isStored(kind: SnapshotKind, owner: SnapshotOwner, name: string): boolean {
    return this.store.readNow((view) => kind.list(view, owner.id)).some((snapshot) => snapshot.name === name);
  }

  /** A snapshot that was renamed while the request waited is no longer the one that it names. @throws Fault `not-found` */
  private current(kind: SnapshotKind, owner: SnapshotOwner, { id, name }: Pick<StoredSnapshot, 'id' | 'name'>): StoredSnapshot {
    const found = this.store.readNow((view) => kind.list(view, owner.id)).find((snapshot) => snapshot.id === id);
    if (found?.name !== name) throw kind.missing(owner, name);
    return found;
  }
}
