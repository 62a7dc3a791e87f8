import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, invalid, messageOf } from '@incus/base/fault.js';
import { KEPT_READY_KEY, parseKeptReady } from '@incus/api/instances/instance-run.js';
import { listProjects } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Commit } from '@incus/db/store/store.types.js';
import { daemonIn } from '../../core/access/caller.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import type { SourceImage } from '../images/image-source.port.js';
import { type ReadyInstance, ReadyInstances } from './ready-instances.js';
import { ReadyShortfalls } from './ready-shortfalls.js';
import { ReadyRooms } from './ready-rooms.js';
import type { HeldInstance } from './run-instances.js';

/** The run that has just taken an instance gets the CPU first. */
const SETTLE_MS = 200;
const REVIEW_MS = 5_000;
/** The next launch waits this long after a failed boot, or after a user has stopped a ready instance. */
const PAUSE_MS = { first: 5_000, max: 300_000 };
/** Runs may fill the quota for a moment, which is worth no warning. */
const PATIENCE_MS = 30_000;

/** One image of one project's `run.ready`. */
interface Entry {
  readonly key: string;
  readonly project: string;
  readonly projectId: number;
  readonly image: string;
  count: number;
  isRemoved: boolean;
  /** The instance that boots. It has no name until its creation has begun. */
  boot?: { name?: string; readonly unwanted: AbortController } | undefined;
  isBusy: boolean;
  pauseMs: number;
  pausedUntilMs: number;
  /** The last failure since all were ready, and from when on it is a warning. */
  problem?: { readonly reason: string; readonly warnAtMs: number } | undefined;
}

function remove(entry: Entry): void {
  entry.isRemoved = true;
  entry.boot?.unwanted.abort();
}

/** Keeps as many instances ready on this member as `run.ready` of each project says. It launches one at a time for each image. */
@Injectable()
export class ReadyReconciler {
  private readonly entries = new Map<string, Entry>();
  private readonly loop = new Loop(
    () => this.reconcile(),
    (err) => this.log.error({ err }, 'could not read which instances to keep ready'),
  );
  private stopWatching = (): void => undefined;
  private suspendedUntilMs = 0;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ReadyInstances) private readonly ready: ReadyInstances,
    @Inject(ReadyShortfalls) private readonly shortfalls: ReadyShortfalls,
    @Inject(ReadyRooms) private readonly rooms: ReadyRooms,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    const look = (): void => {
      this.rooms.forget();
      this.loop.after(SETTLE_MS);
    };
    const matters = (commit: Commit): boolean =>
      this.entries.size > 0
        ? this.rooms.isConcerned(commit, new Set([...this.entries.values()].map(({ projectId }) => projectId)))
        : commit.changes.some(({ after }) => after?.['key'] === KEPT_READY_KEY);
    this.stopWatching = this.store.watch((commit) => void (matters(commit) && look()), { onGap: look });
    void this.loop.now();
  }

  /** The next daemon replaces the instances. */
  async stop(): Promise<void> {
    this.stopWatching();
    await this.loop.stop();
    for (const entry of this.entries.values()) remove(entry);
  }

  /** Deletes this member's instances, and launches none for so long. */
  suspend(ms: number): void {
    this.suspendedUntilMs = performance.now() + ms;
    void this.loop.now();
  }

  private reconcile(): void {
    this.readEntries();
    this.warn();
    this.giveWay();
    if (this.entries.size === 0) return this.loop.cancel();
    this.loop.every(REVIEW_MS);
    for (const entry of this.entries.values()) {
      if (entry.isBusy) continue;
      entry.isBusy = true;
      void this.fill(entry)
        .catch((error: unknown) => this.report(entry, error))
        .finally(() => {
          entry.isBusy = false;
          this.warn();
        });
    }
  }

  /** Deletes the instances that this member should no longer keep, or that exceed the project's limits, also during their boot. */
  private giveWay(): void {
    const isUnwanted = (entry: Entry | undefined, name = ''): boolean =>
      entry === undefined || entry.count === 0 || this.rooms.of(entry.project).surplus.has(name);
    for (const one of this.ready.waiting) if (isUnwanted(this.entries.get(one.entry), one.instance.name)) void this.discard(one);
    for (const entry of this.entries.values()) if (entry.boot && isUnwanted(entry, entry.boot.name)) entry.boot.unwanted.abort();
  }

  private readEntries(): void {
    const unlisted = new Map(this.entries);
    for (const { id: projectId, name: project, config } of this.thisMember.isWitness ? [] : this.store.readNow(listProjects)) {
      const counts = parseKeptReady(config[KEPT_READY_KEY] ?? '');
      for (const [image, count] of typeof counts === 'string' ? [] : counts) {
        const key = `${projectId}/${project}/${image}`;
        const fresh = { isRemoved: false, isBusy: false, pauseMs: PAUSE_MS.first, pausedUntilMs: 0 };
        const entry = this.entries.get(key) ?? { key, project, projectId, image, count, ...fresh };
        entry.count = this.ready.serves(project) && performance.now() >= this.suspendedUntilMs ? count : 0;
        this.entries.set(key, entry);
        unlisted.delete(key);
      }
    }
    for (const entry of unlisted.values()) {
      remove(entry);
      this.entries.delete(entry.key);
    }
  }

  /** A refusal, as by a quota, writes nothing, so it causes no further round. */
  private async fill(entry: Entry): Promise<void> {
    while (!entry.isRemoved) {
      const image = await this.imageOf(entry);
      await this.discardUnfit(entry, image);
      const isFull = this.waitingFor(entry).length >= entry.count;
      if (isFull) entry.problem = undefined;
      if (isFull || entry.isRemoved || performance.now() < entry.pausedUntilMs) return;
      await this.launch(entry, image);
    }
  }

  private async imageOf(entry: Entry): Promise<SourceImage> {
    try {
      return await this.ready.imageOf(daemonIn(entry.project), entry.image);
    } catch (error) {
      if (error instanceof Fault && error.kind === 'not-found') for (const one of this.waitingFor(entry)) await this.discard(one);
      throw error;
    }
  }

  private async discardUnfit(entry: Entry, image: SourceImage): Promise<void> {
    const all = this.waitingFor(entry);
    if (all.some((one) => !this.ready.isRunning(one))) entry.pausedUntilMs = performance.now() + PAUSE_MS.first;
    const fit = this.store.readNow((view) => all.filter((one) => this.ready.isFit(view, one, image)));
    const kept = new Set(fit.slice(0, entry.count));
    await Promise.all(all.filter((one) => !kept.has(one)).map((one) => this.discard(one)));
  }

  private async launch(entry: Entry, image: SourceImage): Promise<void> {
    const origin = this.store.readNow((view) => this.ready.originOf(view, entry.project, image));
    if (origin.obstacle !== undefined) throw new Fault('precondition', origin.obstacle);
    const lacking = this.rooms.of(entry.project).lackingFor({ ...origin, name: '', type: image.type });
    if (lacking !== undefined) throw invalid(`The project's limit of ${lacking} leaves no room`);
    const boot: Entry['boot'] = { unwanted: new AbortController() };
    entry.boot = boot;
    const { signal } = boot.unwanted;
    let held: HeldInstance | undefined;
    try {
      held = await this.ready.launch(entry.project, image, signal);
      boot.name = held.name;
      const one = { held, origin, instance: await held.untilReady(signal), entry: entry.key };
      signal.throwIfAborted();
      if (!this.store.readNow((view) => this.ready.isFit(view, one, image))) throw conflict('The instance changed during its boot');
      this.ready.waiting.add(one);
      entry.pauseMs = PAUSE_MS.first;
    } catch (error) {
      const hasFailed = !signal.aborted;
      if (hasFailed && held !== undefined) {
        entry.pausedUntilMs = performance.now() + entry.pauseMs;
        entry.pauseMs = Math.min(2 * entry.pauseMs, PAUSE_MS.max);
      }
      await held?.release();
      if (hasFailed) throw error;
    } finally {
      entry.boot = undefined;
    }
  }

  private waitingFor({ key }: Entry): ReadyInstance[] {
    return [...this.ready.waiting].filter(({ entry }) => entry === key);
  }

  private async discard(one: ReadyInstance): Promise<void> {
    if (this.ready.waiting.delete(one)) await one.held.release();
  }

  private report(entry: Entry, error: unknown): void {
    const reason = messageOf(error).replaceAll(/run-[0-9a-f]{12}/g, 'run-*');
    if (entry.isRemoved || reason === entry.problem?.reason) return;
    const patienceMs = error instanceof Fault && ['not-found', 'precondition'].includes(error.kind) ? 0 : PATIENCE_MS;
    entry.problem = { reason, warnAtMs: entry.problem?.warnAtMs ?? performance.now() + patienceMs };
    this.log.warn({ project: entry.project, image: entry.image, reason }, 'could not keep an instance ready');
  }

  private warn(): void {
    if (this.loop.isStopped) return;
    const lasting = [...this.entries.values()].flatMap(({ projectId, image, count, problem }) =>
      count > 0 && problem !== undefined && problem.warnAtMs <= performance.now() ? [{ projectId, image, reason: problem.reason }] : [],
    );
    this.shortfalls.replace(lasting);
  }
}
