import { Fault } from '@incus/base/fault.js';
import type { GuestProblem } from '../../guest-reports.js';
import { diskMatch } from '../devices/qemu-disks.js';
import { type QmpClient, type QmpEvent, SILENCE } from '../monitor/qmp-client.js';

/** Between two looks at a VM that works, and at one that does not, in milliseconds. */
const LOOK_MS = 10_000;
const LOOK_AGAIN_MS = 1_000;

/** A halted guest counts as working when it has run for so long, in milliseconds. QEMU repeats the failed requests first. */
const SETTLE_MS = 1_500;

/** A failure that did not halt the guest is reported until there was none for so long, in milliseconds. */
const INCIDENT_MS = 600_000;

/** The states of a guest that QEMU has halted because something failed. */
const HALTED: Readonly<Record<string, GuestProblem['kind']>> = {
  'io-error': 'io-error',
  'internal-error': 'crash',
  'guest-panicked': 'panic',
  watchdog: 'watchdog',
};

/** QEMU has a flag for ENOSPC only. It runs without a locale, so this is the text of EDQUOT. */
const QUOTA = /quota exceeded/i;

interface BlockDevice {
  readonly qdev?: string;
  readonly 'io-status'?: 'ok' | 'failed' | 'nospace';
  readonly inserted?: { readonly 'node-name'?: string };
}

export interface HealthNews {
  failing(isFailing: boolean): void;
  /** Undefined: the problem is over. */
  problem(problem: GuestProblem | undefined): void;
}

/** Checks regularly whether QEMU answers and the guest works. Lists show the last result, and do not wait for a VM that hangs. */
export class VmHealth {
  isFailing = false;
  private problem: GuestProblem | undefined;
  private lastIoError: string | undefined;
  private incident: { readonly problem: GuestProblem; readonly untilMs: number } | undefined;
  private resumedAtMs = 0;
  private timer: NodeJS.Timeout | undefined;
  private closed = false;

  /** @param monitor The current connection to QEMU. */
  constructor(
    private readonly monitor: () => QmpClient,
    private readonly tell: HealthNews,
  ) {
    this.lookLater();
  }

  close(): void {
    this.closed = true;
    clearTimeout(this.timer);
  }

  hear({ event, data }: QmpEvent): void {
    if (event === 'RESUME') this.resumedAtMs = Date.now();
    if (event === 'STOP' || event === 'RESUME' || event === SILENCE) void this.look();
    if (event === 'WATCHDOG' && data['action'] !== 'pause') this.note({ kind: 'watchdog', isHalted: false });
    if (event === 'GUEST_PANICKED' && data['action'] !== 'pause') this.note({ kind: 'panic', isHalted: false });
    if (event !== 'BLOCK_IO_ERROR') return;
    const reason = String(data['reason']);
    if (data['action'] === 'stop') this.lastIoError = reason;
    else this.note({ ...ioProblem(data['nospace'] === true, reason), isHalted: false, concerns: diskMatch([data['node-name']]) });
  }

  /** @returns The problem that halted the guest again. */
  async resume(): Promise<GuestProblem | undefined> {
    const monitor = this.monitor();
    const settled = AbortSignal.timeout(SETTLE_MS);
    let stopListening = (): void => undefined;
    const outcome = new Promise<unknown>((resolve) => {
      stopListening = monitor.listen(({ event }) => event === 'STOP' && resolve(event));
      settled.addEventListener('abort', resolve);
    });
    try {
      await monitor.run('cont');
      await outcome;
    } finally {
      stopListening();
    }
    this.resumedAtMs = 0;
    await this.look();
    return this.isFailing ? this.problem : undefined;
  }

  async look(): Promise<void> {
    clearTimeout(this.timer);
    try {
      const halt = await this.findHalt();
      if (this.incident !== undefined && Date.now() > this.incident.untilMs) this.incident = undefined;
      this.report(halt !== undefined, halt ?? this.incident?.problem);
    } catch (error) {
      // Any other error is the end of the connection, as at each stop.
      const isSilent = error instanceof Fault && error.kind === 'unavailable';
      this.report(true, isSilent && this.problem?.isHalted !== true ? { kind: 'unresponsive', isHalted: false } : this.problem);
    }
    if (!this.closed) this.lookLater();
  }

  private async findHalt(): Promise<GuestProblem | undefined> {
    const monitor = this.monitor();
    const kind = HALTED[(await monitor.look<{ readonly status: string }>('query-status')).status];
    const known = this.problem?.isHalted === true ? this.problem : undefined;
    if (kind === undefined) return Date.now() - this.resumedAtMs < SETTLE_MS ? known : undefined;
    if (kind !== 'io-error') return { kind, isHalted: true };
    const disks = await monitor.look<readonly BlockDevice[]>('query-block');
    const failed = [...disks].filter((disk) => (disk['io-status'] ?? 'ok') !== 'ok');
    // A resume between the two questions has cleared the marks.
    if (failed.length === 0 && known !== undefined) return known;
    const isFull = failed.some((disk) => disk['io-status'] === 'nospace');
    const concerns = diskMatch(failed.flatMap(({ qdev, inserted }) => [qdev, inserted?.['node-name']]));
    return { ...ioProblem(isFull, this.lastIoError), isHalted: true, concerns };
  }

  /** A failing disk may raise thousands of errors in a second: only the first is reported. */
  private note(problem: GuestProblem): void {
    this.incident = { problem, untilMs: Date.now() + INCIDENT_MS };
    if (!this.isFailing) this.report(false, problem);
  }

  private report(isFailing: boolean, problem: GuestProblem | undefined): void {
    if (this.closed) return;
    if (problem?.kind !== this.problem?.kind || problem?.isHalted !== this.problem?.isHalted) this.tell.problem((this.problem = problem));
    if (isFailing !== this.isFailing) this.tell.failing((this.isFailing = isFailing));
  }

  private lookLater(): void {
    clearTimeout(this.timer);
    this.timer = setTimeout(() => void this.look(), this.isFailing ? LOOK_AGAIN_MS : LOOK_MS).unref();
  }
}

const ioProblem = (isFull: boolean, reason: string | undefined): Pick<GuestProblem, 'kind' | 'reason'> => ({
  kind: isFull || QUOTA.test(reason ?? '') ? 'no-space' : 'io-error',
  ...(reason === undefined ? {} : { reason }),
});
