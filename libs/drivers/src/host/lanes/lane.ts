import { Fault } from '@incus/base/fault.js';
import { type Answer, type Call, NO_OUTPUT, traitsOf } from './calls.js';
import type { LaneProcess, Step } from './lane-process.js';

/** After this silence, lists and background work leave a lane out. */
export const LATE_MS = 2_000;
/** After this silence, health reports it. A disk that spins up needs less. */
export const STALLED_MS = 15_000;
/** After this silence, the lane refuses calls. */
export const DEADLINE_MS = 30_000;
export const RUNNING_MAX = 32;
/** Of a lane that is late. One that answers works off a longer queue in moments. */
export const WAITING_MAX = 256;
const BURST_MAX = 65_536;
const TICK_MS = 500;
/** For so long after a probe, changes begin without a further one. */
const PROOF_MS = 1_000;

export interface LaneName {
  readonly kind: 'system' | 'pool' | 'volume' | 'mount' | 'device' | 'guest';
  /** The name of a pool, the ID of a guest's process, or a path. That of a volume begins with its pool: `hdd/containers/web`. */
  readonly name: string;
}

export type Helper = Pick<LaneProcess, 'pid' | 'hasEnded' | 'send' | 'end'>;

export interface LaneOptions extends LaneName {
  /** A directory that shows whether the file system answers. */
  readonly probed?: string;
  readonly helper: () => Helper;
  /** Replaces {@link DEADLINE_MS} until the first answer. Reads wait for that answer, too. */
  readonly firstDeadlineMs?: (() => number) | undefined;
  /** Called when {@link Lane.state} has changed. */
  readonly onChange: (lane: Lane) => void;
}

export interface StepOptions extends Pick<Step, 'into'> {
  /** The process that has the file open. Such a step belongs to a transfer that has begun, so it waits instead of being refused. */
  readonly helper?: Helper;
  /** It completes a change that has taken effect, so it waits instead of being refused. */
  readonly mustRun?: boolean;
  /** Lets the caller of an `open` give up. Gets the answer if it comes after that. */
  readonly onLateAnswer?: ((answer: Answer, helper: Helper) => void) | undefined;
}

export type LaneState = 'answering' | 'late' | 'stalled';

interface Task extends StepOptions {
  readonly calls: readonly Call[];
  readonly resolve: (answer: Answer & { readonly helper: Helper }) => void;
  readonly reject: (error: Error) => void;
  /** Counted in ticks, so that a pause of this process does not look like one of the disk. */
  ageMs: number;
  isAbandoned: boolean;
}

const isOwed = ({ helper, mustRun }: StepOptions): boolean => helper !== undefined || mustRun === true;
const isProbe = ({ calls }: Task): boolean => calls[0]?.kind === 'probe';
const onlyReads = ({ calls, onLateAnswer }: Task): boolean => onLateAnswer !== undefined || calls.every((call) => traitsOf(call).reads);

const TITLES: Readonly<Record<LaneName['kind'], (name: string) => string>> = {
  system: () => 'The system disk',
  pool: (name) => `Storage pool "${name}"`,
  volume: (name) => `Storage volume "${name}"`,
  mount: (name) => `The file system at "${name}"`,
  device: (name) => `The device "${name}"`,
  guest: () => 'A file system of the instance',
};

/** Whether a lane has refused a call or lost it. Work that ends so may have been unable to clean up. */
export function isLaneFault(error: unknown): boolean {
  return error instanceof Error && ((error instanceof Fault && error.detail['lane'] !== undefined) || isLaneFault(error.cause));
}

/**
 * The queue of file calls for one pool or mount (decision 90).
 *
 * 1. A change begins only if a probe has just been answered, because it cannot be taken back.
 * 2. At the deadline, steps that have not begun and steps that only read fail. New ones fail at once until the disk answers.
 * 3. A step that has begun to change something is always awaited. So its caller keeps its locks until the outcome is known.
 */
export class Lane implements LaneName {
  readonly kind: LaneName['kind'];
  readonly name: string;
  /** The block devices below it. A cache can answer for a file system whose disk has stalled. */
  disks: readonly string[] = [];
  /** The paths of its open files, below `/proc`. */
  readonly openFiles = new Set<string>();
  private readonly running = new Set<Task>();
  private readonly waiting = new Set<Task>();
  /** These wait for the probe. */
  private readonly unproven = new Set<Task>();
  private provenAtMs = -Infinity;
  private readonly listeners = new Set<() => void>();
  private probing: Promise<void> | undefined;
  private hasAnswered: boolean;
  private wasUsed = true;
  private silence = 0;
  private ticks: NodeJS.Timeout | undefined;

  constructor(private readonly options: LaneOptions) {
    this.kind = options.kind;
    this.name = options.name;
    this.hasAnswered = options.firstDeadlineMs === undefined;
  }

  /** For how long a call that should take no time has been waiting. */
  get silentMs(): number {
    return this.silence;
  }

  get state(): LaneState {
    if (this.silence >= STALLED_MS) return 'stalled';
    return this.silence >= LATE_MS ? 'late' : 'answering';
  }

  /** Nothing works without the system disk, so a refusal there would only add harm. */
  get isClosed(): boolean {
    if (this.kind === 'system' || this.silence < this.deadlineMs) return false;
    if (this.options.probed === undefined || this.running.size >= RUNNING_MAX) return true;
    // One file can be stuck alone, such as one that a guest keeps locked.
    return [...this.running].some((task) => isProbe(task) && task.ageMs >= LATE_MS);
  }

  get fault(): Fault {
    return this.faultOf(`has not answered for ${Math.round(this.silence / 1000)} s`);
  }

  /** Runs the calls in order, until one fails. @throws The error of `node:fs`, or a Fault `unavailable` */
  run(calls: readonly Call[], options: StepOptions = {}): Promise<Answer & { readonly helper: Helper }> {
    return new Promise((resolve, reject) => {
      if (!isOwed(options)) this.admit();
      const task = { ...options, calls, resolve, reject, ageMs: 0, isAbandoned: false };
      if (this.needsProof(task)) {
        this.unproven.add(task);
        void this.probe([]);
      } else {
        this.waiting.add(task);
        this.advance();
      }
    });
  }

  /** For changes that a program makes: waits as a step would. @throws Fault `unavailable` */
  async ready(): Promise<void> {
    await this.run([]);
  }

  /** @throws Fault `unavailable` if the lane is closed or full */
  private admit(): void {
    const count = this.waiting.size + this.unproven.size;
    const isFull = this.kind !== 'system' && count >= (this.state === 'answering' ? BURST_MAX : WAITING_MAX);
    if (!isFull && !this.isClosed) return;
    throw this.isClosed ? this.fault : this.faultOf(`is too slow: ${count} calls are waiting for it`);
  }

  /** Resolves when the file system has answered. It changes nothing, and wakes no disk. */
  probe(disks = this.disks): Promise<void> {
    const { probed } = this.options;
    if (probed === undefined) return Promise.resolve();
    this.probing ??= new Promise<unknown>((resolve) => {
      const further = disks.map((path): Call => ({ kind: 'probeDisk', path }));
      // If the helper cannot run, each waiting step gets that error by itself.
      this.begin({ calls: [{ kind: 'probe', path: probed }, ...further], resolve, reject: resolve, ageMs: 0, isAbandoned: false });
    }).then(() => {
      this.probing = undefined;
      this.hasAnswered = true;
      this.provenAtMs = performance.now();
      for (const task of this.unproven) this.waiting.add(task);
      this.unproven.clear();
      this.advance();
      // The probes of an idle daemon would wake it a second time.
      if (this.isIdle) this.stopTicking();
    });
    return this.probing;
  }

  /**
   * For a caller that serves other pools too, and must not wait for this one. The work itself continues, with its locks.
   * @throws Fault `unavailable` as soon as the lane has been silent for so long. Work has not begun if that is so already.
   */
  async unlessSilent<T>(silentMs: number, work: () => Promise<T>): Promise<T> {
    if (this.silence >= silentMs) throw this.fault;
    let check = (): void => undefined;
    const givenUp = new Promise<never>((_, reject) => (check = () => void (this.silence >= silentMs && reject(this.fault))));
    this.listeners.add(check);
    this.keepTicking();
    try {
      return await Promise.race([work(), givenUp]);
    } finally {
      this.listeners.delete(check);
    }
  }

  /** Whether nothing has used the lane since this was last asked. */
  hasRested(): boolean {
    const { wasUsed } = this;
    this.wasUsed = false;
    return !wasUsed && this.running.size + this.openFiles.size + this.listeners.size === 0;
  }

  private get deadlineMs(): number {
    return (this.hasAnswered ? undefined : this.options.firstDeadlineMs?.()) ?? DEADLINE_MS;
  }

  private needsProof(task: Task): boolean {
    if (!this.hasAnswered) return true;
    if (this.kind === 'system' || this.options.probed === undefined || isOwed(task)) return false;
    // An unmount is the way to get rid of a stalled file system.
    if (task.calls[0]?.kind === 'umount' || (task.calls.length > 0 && onlyReads(task))) return false;
    return performance.now() - this.provenAtMs > PROOF_MS;
  }

  private faultOf(problem: string): Fault {
    const message = `${TITLES[this.kind](this.name)} ${problem}. Check its disk or server, then try again`;
    return new Fault('unavailable', message, { lane: this.name });
  }

  private advance(): void {
    for (const task of this.waiting) {
      if (this.running.size >= RUNNING_MAX) return;
      this.waiting.delete(task);
      this.begin(task);
    }
  }

  private begin(task: Task): void {
    this.wasUsed = true;
    try {
      const helper = task.helper ?? this.options.helper();
      if (task.calls.length === 0) return task.resolve({ value: 0, output: NO_OUTPUT, helper });
      const resolve = (answer: Answer): void => {
        this.end(task);
        if (task.isAbandoned) task.onLateAnswer?.(answer, helper);
        else task.resolve({ value: answer.value, output: answer.output, helper });
      };
      const reject = (error: Error): void => {
        this.end(task);
        task.reject(error);
      };
      helper.send({ calls: task.calls, into: task.into, resolve, reject });
      this.running.add(task);
      this.keepTicking();
    } catch (error) {
      task.reject(error as Error);
    }
  }

  private end(task: Task): void {
    this.running.delete(task);
    // The disk is back. The other answers follow in a moment, and work that continues before them must not be refused.
    if (task.ageMs >= LATE_MS) for (const other of this.running) other.ageMs = Math.min(other.ageMs, LATE_MS);
    if (this.silence > 0) this.measure();
    this.advance();
  }

  private keepTicking(): void {
    this.ticks ??= setInterval(() => this.tick(), TICK_MS).unref();
  }

  private stopTicking(): void {
    clearInterval(this.ticks);
    this.ticks = undefined;
  }

  private get isIdle(): boolean {
    return this.running.size + this.listeners.size === 0;
  }

  private tick(): void {
    if (this.isIdle) return this.stopTicking();
    const isSlow = [...this.running].some(({ ageMs }) => ageMs > 0);
    for (const task of this.running) task.ageMs += TICK_MS;
    // A sync, a copy or a program may rightly take long.
    if (isSlow || this.listeners.size > 0) void this.probe();
    this.measure();
    if (this.kind !== 'system' && this.silence >= this.deadlineMs) this.giveUp();
    for (const check of this.listeners) check();
  }

  private measure(): void {
    const before = this.state;
    const tells = ({ calls }: Task): boolean => calls.every((call) => traitsOf(call).isShort ?? this.tellsWithoutProbe(call));
    this.silence = Math.max(0, ...[...this.running].filter(tells).map(({ ageMs }) => ageMs));
    if (this.state !== before) this.options.onChange(this);
  }

  private tellsWithoutProbe({ kind }: Call): boolean {
    return this.kind === 'guest' || (this.kind === 'device' && (kind === 'open' || kind === 'read'));
  }

  private giveUp(): void {
    const { isClosed } = this;
    for (const task of [...this.unproven, ...this.waiting, ...this.running]) {
      if (isOwed(task) || task.isAbandoned || isProbe(task) || (!isClosed && task.ageMs < DEADLINE_MS)) continue;
      const hasBegun = !this.unproven.delete(task) && !this.waiting.delete(task);
      if (hasBegun && !onlyReads(task)) continue;
      task.isAbandoned = true;
      task.reject(this.fault);
    }
  }
}
