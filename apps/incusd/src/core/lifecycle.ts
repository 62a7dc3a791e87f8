import { once } from 'node:events';
import { Fault } from '@incus/base/fault.js';
import { within } from '@incus/base/within.js';
import { port } from './port.js';

/** While `draining` the daemon serves as usual, and waits for a moment at which its stop interrupts no client. */
export type Phase = 'starting' | 'ready' | 'draining' | 'stopping';

export interface StopRequest {
  readonly force: boolean;
  readonly host: boolean;
  /** All members shut down, so nothing is evacuated. */
  readonly isClusterWide?: boolean;
  /** The daemon starts again by itself. */
  readonly restarts?: boolean;
}

/** Clients of a daemon that starts wait this long for it before they hear so. */
const START_PATIENCE_MS = 10_000;

/** Where the daemon is between its start and its end, and what it answers meanwhile. */
export class Lifecycle {
  private current: Phase = 'starting';
  private request: StopRequest = { force: false, host: false };
  private readonly shutdownRequested = new AbortController();

  private readonly work = new AbortController();
  private areStarting = false;
  private isHurried = false;
  private isPreparing = false;
  /** Aborts when a start is over, or turns out to take long. */
  private readonly start = new AbortController();

  /** What a start waits for, for whoever asks meanwhile; empty: nothing that somebody could do something about. */
  waitingFor = '';

  /** Asked before anything is answered: why this server can do nothing any more. */
  objection: () => Fault | undefined = () => undefined;

  /** Work that needs a daemon in service, before its host shuts down. It must not reject. @returns Undefined if there is none. */
  beforeHostStop: () => Promise<void> | undefined = () => undefined;

  /** Why the start takes so long, as the end of a sentence about it; empty where nobody could do something about it. */
  get reason(): string {
    return this.waitingFor === '' ? '' : `: ${this.waitingFor}`;
  }

  get phase(): Phase {
    return this.current;
  }

  /** Aborts when someone asked the daemon to stop. */
  get stopping(): AbortSignal {
    return this.shutdownRequested.signal;
  }

  /** Resolves when all that had to be stopped has been, and only the process is left to end. */
  get ended(): Promise<void> {
    const { signal } = this.work;
    if (signal.aborted) return Promise.resolve();
    return new Promise((resolve) => signal.addEventListener('abort', () => resolve(), { once: true }));
  }

  end(): void {
    this.work.abort();
  }

  get stopRequest(): StopRequest {
    return this.request;
  }

  ready(): void {
    if (this.current === 'starting') this.current = 'ready';
    this.start.abort();
  }

  /** Whether the daemon still starts instances that start with it. It answers requests at the same time. */
  get instancesAreStarting(): boolean {
    return this.areStarting;
  }

  async autostarts(instances: Promise<void>): Promise<void> {
    this.areStarting = true;
    await instances.finally(() => (this.areStarting = false));
  }

  /** The start waits for others: clients hear so at once. */
  startsLate(): void {
    this.start.abort();
  }

  /** Lets a request wait while the daemon starts: its client may be the one that had it started. */
  async settled(url: string): Promise<void> {
    if (this.current !== 'starting' || this.start.signal.aborted || url.startsWith('/internal/')) return;
    await within(START_PATIENCE_MS, once(this.start.signal, 'abort'));
  }

  /**
   * @param request.force Do not wait for running operations.
   * @param request.host The host goes down: instances and networks go as well. Otherwise they stay.
   * @returns false when a shutdown is already under way. A second request ends the drain at once, and a forced
   * one or a signal to the daemon ends the wait for {@link beforeHostStop}.
   */
  requestStop(request: StopRequest): boolean {
    const mayPrepare = request.host && !request.force && request.isClusterWide !== true;
    if (this.isPreparing) return !mayPrepare && this.stop({ ...request, host: true });
    const preparation = this.current === 'ready' && mayPrepare ? this.beforeHostStop() : undefined;
    if (preparation === undefined) return this.stop(request);
    this.isPreparing = true;
    void preparation.then(() => this.stop(request));
    return true;
  }

  private stop(request: StopRequest): boolean {
    if (this.current === 'stopping') return false;
    if (this.current === 'draining' && !request.host) {
      this.isHurried = true;
      return false;
    }
    this.current = this.current === 'ready' && !request.host ? 'draining' : 'stopping';
    this.request = request;
    this.start.abort();
    this.shutdownRequested.abort();
    return true;
  }

  /** Whether the daemon may still wait for its clients. */
  get isPatient(): boolean {
    return this.current === 'draining' && !this.isHurried;
  }

  drained(): void {
    this.current = 'stopping';
  }

  /** @throws Fault `unavailable` for requests that must wait for the start or come too late, or the objection. */
  admit(method: string, url: string): void {
    if (url.startsWith('/internal/') && url !== '/internal/ready') return;
    const objection = this.objection();
    if (objection !== undefined) throw objection;
    if (this.current === 'ready' || this.current === 'draining' || url.startsWith('/internal/')) return;
    if (this.current === 'starting') throw new Fault('unavailable', `Daemon is starting up${this.reason}`);
    const path = url.split('?')[0] ?? '';
    const isReading = method === 'GET' && !/\/(sftp|nbd)$/.test(path);
    const stillServed = isReading || path === '/1.0' || path.startsWith('/1.0/operations') || path.startsWith('/1.0/events');
    if (!stillServed) throw new Fault('unavailable', 'Shutting down');
  }
}

/** Injected by name, implemented once. */
export const LifecycleOf = port('Lifecycle');
