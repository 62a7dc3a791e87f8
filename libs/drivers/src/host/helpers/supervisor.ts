/** The one mechanism that keeps the processes beside the daemon (decision 137). */
import { messageOf } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import { endProcess, isRunning, type ProcessIdentity } from '../kernel/detached.js';
import { findSidecar } from '../programs/sidecar-path.js';
import { HELPER_KINDS, type HelperKind, type HelperKindName, SIDECAR } from './helper-kinds.js';
import { haveProgramsChanged, runsOutdatedProgram } from './installed-programs.js';

/** The pause before a restart doubles with each recent failure. */
const FIRST_PAUSE_MS = 200;
const PAUSE_MS_MAX = 30_000;
const RECENT_MS = 600_000;
/** With so many recent failures, a helper is failing. */
const FAILURES_MAX = 5;
/** A guest that ends sooner is spared the move of its helpers into its cgroups, which holds up every fork on the host. */
const SETTLE_MS = 1_000;

/** A process that ends with the daemon. */
export interface AttachedRun {
  readonly pid: number;
  /** With the reason. */
  readonly ended: Promise<string>;
  stop(): Promise<unknown>;
}

type Run = ProcessIdentity | AttachedRun;

/** What an owner adds to the declaration of the kind. */
export interface HelperPlan<R extends Run> {
  readonly kind: HelperKindName;
  /** The key of its instance, or the name of its bridge. */
  readonly name?: string;
  readonly device?: string | undefined;
  /** The helper is no longer needed when `init` has ended. `charge` puts it under the guest's limits. */
  readonly guest?: { readonly init: ProcessIdentity; readonly charge?: (pid: number) => Promise<void> };
  /** The running process, also that of an earlier daemon. */
  readonly find?: () => R | undefined | Promise<R | undefined>;
  /** Without it, the helper is lost when it ends. */
  readonly start?: (() => Promise<R>) | undefined;
  /** For an owner that prepares each start, and has retries of its own. It is called instead of a restart or a replacement. */
  readonly reconcile?: () => Promise<void>;
}

/** The part of a plan that all helpers of one guest share. */
export type GuestPlan = Required<Pick<HelperPlan<Run>, 'name' | 'guest'>>;

export interface HelperStatus extends HelperKind, Pick<HelperPlan<Run>, 'kind' | 'device'> {
  readonly name: string;
  readonly state: 'running' | 'restarting' | 'failing' | 'outdated' | 'lost';
  readonly pid: number | undefined;
  /** Exits and failed starts in the last ten minutes, and the reason of the last one. */
  readonly failures: number;
  readonly reason: string;
}

/** The helpers of this process, from their start or adoption until their owner stops or releases them. */
class Supervisor {
  readonly helpers = new Set<Helper<Run>>();
  readonly failureCounts = new Map<HelperKindName, number>();
  /** One replacement at a time: an upgrade may concern every instance. */
  readonly replacements = new Locks();
  /** The sidecar's agent sets it. @returns How to stop watching. */
  watchExit: ((process: ProcessIdentity, gone: () => void) => () => void) | undefined;
  warn: (helper: HelperStatus, message: string) => void = () => undefined;

  list(): HelperStatus[] {
    return [...this.helpers].map((helper) => helper.status);
  }

  async followUpgrades(): Promise<void> {
    if (await haveProgramsChanged()) for (const helper of [...this.helpers]) await helper.followUpgrade();
  }
}

export const supervisor = new Supervisor();

/** One process through all its runs. Its calls take effect in their order, so there are never two such processes. */
export class Helper<R extends Run = ProcessIdentity> {
  /** Undefined while it does not run. */
  current: R | undefined;
  isOutdated = false;
  private isLost = false;
  private failedAtMs: number[] = [];
  private reason = '';
  private timer: NodeJS.Timeout | undefined;
  private unwatch: (() => void) | undefined;
  private readonly lock = new Locks();
  private readonly kind: HelperKind;

  constructor(private readonly plan: HelperPlan<R>) {
    this.kind = HELPER_KINDS[plan.kind];
  }

  get status(): HelperStatus {
    const { kind, name = '', device } = this.plan;
    const failures = this.recentFailures().length;
    return { ...this.kind, kind, name, device, state: this.state(failures), pid: this.current?.pid, failures, reason: this.reason };
  }

  /** Adopts the process if it runs. */
  find(): Promise<R | undefined> {
    return this.locked(() => this.adopt());
  }

  /** Adopts or starts it. @returns Undefined if its guest has ended. @throws Fault of the start */
  ensure(): Promise<R | undefined> {
    return this.locked(async () => (await this.adopt()) ?? this.start());
  }

  /** As {@link ensure}, in the background and with retries. */
  keep(): this {
    supervisor.helpers.add(this);
    this.inBackground(() => this.revive());
    return this;
  }

  /** Does nothing unless it is supervised. @throws Fault of the start, which is then retried */
  replace(): Promise<void> {
    return this.locked(async () => {
      if (!supervisor.helpers.has(this)) return;
      await this.end(await this.adopt());
      await this.start();
    });
  }

  /** Safe to repeat. @param signal As for `endProcess`. */
  stop(signal?: NodeJS.Signals | 0): Promise<void> {
    return this.locked(async () => {
      const run = this.current ?? (await this.plan.find?.());
      this.forget();
      await this.end(run, signal);
    });
  }

  /** Ends the supervision. The process goes on. */
  release(): Promise<void> {
    return this.locked(async () => this.forget());
  }

  /** Sets {@link isOutdated}. A helper that ends with the daemon is replaced with it. */
  async compareProgram(): Promise<void> {
    const run = this.current;
    if (run === undefined || 'ended' in run) return;
    const program = this.kind.command.startsWith(SIDECAR) ? findSidecar(process.env) : undefined;
    const isOutdated = await runsOutdatedProgram(run.pid, program).catch((error: unknown) => {
      if (isRunning(run)) supervisor.warn(this.status, `could not read the program of a helper: ${messageOf(error)}`);
      return false;
    });
    if (this.current === run) this.isOutdated = isOutdated;
  }

  async followUpgrade(): Promise<void> {
    await this.compareProgram();
    if (!this.isOutdated || this.kind.restart !== 'always') return;
    await supervisor.replacements
      .run('', async () => (this.isOutdated ? (this.plan.reconcile?.() ?? this.replace()) : undefined))
      .catch((error: unknown) => supervisor.warn(this.status, `could not replace an outdated helper: ${messageOf(error)}`));
  }

  private state(failures: number): HelperStatus['state'] {
    if (this.isLost) return 'lost';
    if (failures >= FAILURES_MAX) return 'failing';
    if (this.current === undefined) return 'restarting';
    return this.isOutdated ? 'outdated' : 'running';
  }

  private async adopt(): Promise<R | undefined> {
    const known = this.current;
    if (known !== undefined && ('ended' in known || isRunning(known))) return known;
    if (known !== undefined) this.onExit(known);
    const found = await this.plan.find?.();
    if (found !== undefined) this.supervise(found, () => this.followUpgrade());
    return found;
  }

  private async start(): Promise<R | undefined> {
    try {
      const run = await this.plan.start?.();
      // Not replaced even if it seems outdated, because its successor would be the same.
      if (run !== undefined) this.supervise(run, () => this.compareProgram());
      return run;
    } catch (error) {
      if (this.hasGuestEnded()) {
        this.forget();
        return undefined;
      }
      if (supervisor.helpers.has(this)) this.fail(messageOf(error));
      throw error;
    }
  }

  private supervise(run: R, review: () => Promise<void>): void {
    supervisor.helpers.add(this);
    this.current = run;
    this.isLost = false;
    if ('ended' in run) void run.ended.then((reason) => this.onExit(run, reason));
    else this.unwatch = supervisor.watchExit?.(run, () => this.onExit(run));
    const charge = async (): Promise<void> => (this.current === run ? this.plan.guest?.charge?.(run.pid) : undefined);
    this.later(SETTLE_MS, () => {
      this.inBackground(() => this.locked(charge));
      return review();
    });
  }

  private onExit(run: R, reason = 'it has ended'): void {
    if (this.current !== run) return;
    this.detach();
    if (this.hasGuestEnded()) this.forget();
    // It may have ended just before its guest, or have left a successor.
    else if (this.plan.start === undefined) this.later(SETTLE_MS, () => this.revive());
    else this.fail(reason);
  }

  private fail(reason: string): void {
    this.count(reason);
    const pauseMs = (this.kind.pauseMs ?? FIRST_PAUSE_MS) * 2 ** (this.failedAtMs.length - 1);
    this.later(Math.min(pauseMs, PAUSE_MS_MAX), () => this.revive());
  }

  private count(reason: string): void {
    this.reason = reason;
    this.failedAtMs = [...this.recentFailures(), performance.now()];
    supervisor.failureCounts.set(this.plan.kind, (supervisor.failureCounts.get(this.plan.kind) ?? 0) + 1);
    supervisor.warn(this.status, this.isLost ? 'a helper is lost; restart its instance' : 'a helper has failed; restarting it');
  }

  private async revive(): Promise<void> {
    if (this.plan.reconcile !== undefined) return this.plan.reconcile();
    await this.locked(async () => {
      if (!supervisor.helpers.has(this) || (await this.adopt()) !== undefined) return;
      if (this.hasGuestEnded()) return this.forget();
      this.isLost = this.plan.start === undefined;
      if (this.isLost) this.count('it has ended');
      // A failed start has been reported, and is retried.
      else await Promise.allSettled([this.start()]);
    });
  }

  private async end(run: R | undefined, signal?: NodeJS.Signals | 0): Promise<void> {
    this.detach();
    if (run !== undefined) await ('ended' in run ? run.stop() : endProcess(run, this.kind.command, signal));
  }

  private forget(): void {
    this.detach();
    supervisor.helpers.delete(this);
  }

  private detach(): void {
    clearTimeout(this.timer);
    this.unwatch?.();
    this.current = this.unwatch = undefined;
    this.isOutdated = false;
  }

  /** Replaces the work that was planned before. */
  private later(pauseMs: number, work: () => Promise<void>): void {
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.inBackground(work), pauseMs).unref();
  }

  private inBackground(work: () => Promise<void>): void {
    work().catch((error: unknown) => supervisor.warn(this.status, `could not supervise a helper: ${messageOf(error)}`));
  }

  private recentFailures(): number[] {
    return this.failedAtMs.filter((atMs) => atMs > performance.now() - RECENT_MS);
  }

  private hasGuestEnded(): boolean {
    return this.plan.guest !== undefined && !isRunning(this.plan.guest.init);
  }

  private locked<T>(work: () => Promise<T>): Promise<T> {
    return this.lock.run('', work);
  }
}
