import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import { beginOrder, endOrder, type OrderOutcome, pruneOrders } from '@incus/db/repositories/ingress/acme-orders.repository.js';
import { type NewRouteCertificate, putRouteCertificate } from '@incus/db/repositories/ingress/route-certificates.repository.js';
import { listProjects } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { NO_LEGO } from '@incus/drivers/acme/lego.js';
import { renewalMs } from '../../cluster/acme/acme-settings.js';
import { SharedAccount } from '../../cluster/acme/shared-account.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type TrustedClock, TrustedClockOf } from '../../core/member/trusted-clock.js';
import { StoreOf } from '../../core/store.port.js';
import { certificateEvent } from './certificate-event.js';
import { readCertificateFiles } from './certificate-files.js';
import { FailedOrders } from './failed-orders.js';
import { conditionsOf } from './order-conditions.js';
import { pauseAskedIn } from './order-limits.js';
import type { DueOrder } from './order-plan.js';

/** An order that takes longer than `slowMs` makes room for a further one. */
const AT_ONCE = { quick: 4, slowMs: 15_000, all: 12, ofProject: 8, ofTenant: 2 };
const CHECK_MS = 5_000;
const SAVE_AGAIN_MS = 2_000;
/** The CA counts an unusable certificate as a duplicate, of which it allows one in this time. */
const UNUSABLE_PAUSE_MS = 34 * 3600_000;

interface Running {
  readonly due: DueOrder;
  readonly startedMs: number;
  readonly abort: AbortController;
  readonly done: Promise<unknown>;
}

interface Result extends OrderOutcome {
  readonly issued?: NewRouteCertificate;
}

/** A name and its wildcard use the same DNS record, so they are ordered one after the other. */
const baseOf = (host: string): string => host.replace(/^\*\./, '');
const failuresOf = ({ last }: DueOrder): number => (last === undefined || last.state === 'issued' ? 0 : last.failures);

/** Runs the ACME orders of routes, and records each before it starts. */
@Injectable()
export class RouteOrders {
  /** Called when there is room for a further order. */
  onEnd: () => void = () => undefined;
  private readonly running = new Map<string, Running>();
  private readonly failed: FailedOrders;
  private readonly checks = new Loop(
    () => this.failed.check(),
    (error) => this.log.warn({ reason: messageOf(error) }, 'could not check the hosts of failed ACME orders'),
  );

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(SharedAccount) private readonly account: SharedAccount,
    @TrustedClockOf private readonly time: TrustedClock,
    @Log private readonly log: Log,
  ) {
    this.failed = new FailedOrders(store);
  }

  /** Starts at most one order, because that changes the limits of the others. Its commit causes the next call. */
  async advance(all: readonly DueOrder[], settings: string): Promise<void> {
    for (const { due, abort } of this.running.values()) if (due.settings !== settings) abort.abort();
    if (this.failed.follow(all)) this.checks.every(CHECK_MS);
    else this.checks.cancel();
    const due = this.choose(all);
    if (due === undefined) return;
    const record = { ...due, caUrl: due.order.caUrl, atMs: this.time.nowMs(), failures: failuresOf(due) + 1 };
    const confirmedMs = this.time.confirmedMs();
    const id = await this.store.transaction(async (tx) => {
      const begun = beginOrder(tx, record, due.last);
      pruneOrders(tx, confirmedMs);
      return begun;
    });
    if (id === undefined) return;
    const abort = new AbortController();
    const done = this.run(id, due, abort.signal).finally(() => {
      this.running.delete(baseOf(due.host));
      this.onEnd();
    });
    this.running.set(baseOf(due.host), { due, startedMs: performance.now(), abort, done });
  }

  /** For a member that is no longer in charge. A quick order may still end: the next leader waits a minute for it. */
  withdraw(): void {
    this.checks.cancel();
    for (const { startedMs, abort } of this.running.values()) if (performance.now() - startedMs > 2 * AT_ONCE.slowMs) abort.abort();
  }

  async stop(): Promise<void> {
    const running = [...this.running.values()];
    for (const { abort } of running) abort.abort();
    await Promise.all([this.checks.stop(), ...running.map(({ done }) => done)]);
  }

  private choose(all: readonly DueOrder[]): DueOrder | undefined {
    const running = [...this.running.values()];
    const quick = running.filter(({ startedMs }) => performance.now() - startedMs < AT_ONCE.slowMs);
    if (quick.length >= AT_ONCE.quick || running.length >= AT_ONCE.all) return undefined;
    const loadOf = ({ projectId }: DueOrder): number => running.filter(({ due }) => due.projectId === projectId).length;
    const nowMs = this.time.nowMs();
    return all
      .filter(({ host, wait }) => wait.untilMs <= nowMs && !this.running.has(baseOf(host)))
      .filter((due) => loadOf(due) < (due.isTenant ? AT_ONCE.ofTenant : AT_ONCE.ofProject))
      .sort((a, b) => loadOf(a) - loadOf(b) || failuresOf(a) - failuresOf(b))[0];
  }

  /** Without a quorum it keeps the result until it can be saved. */
  private async run(id: number, due: DueOrder, signal: AbortSignal): Promise<void> {
    const { host, project } = due;
    this.log.info({ host, project }, 'ordering the certificate of a route');
    const result = await this.attempt(due, signal);
    if (result.state === 'failed') this.log.warn({ host, project, reason: result.error }, 'could not get the certificate of a route');
    for (let isFirst = true; ; isFirst = false) {
      try {
        return await this.save(id, result);
      } catch (error) {
        if (isFirst) this.log.warn({ host, reason: messageOf(error) }, 'could not record the result of an ACME order');
        if (result.issued === undefined || this.checks.isStopped) return;
        await this.time.sleep(SAVE_AGAIN_MS);
      }
    }
  }

  private async attempt(due: DueOrder, signal: AbortSignal): Promise<Result> {
    const { host, order, projectId } = due;
    let [conditions, isIssued] = ['', false];
    try {
      conditions = await conditionsOf(due);
      if (conditions === NO_LEGO) return { state: 'failed', error: NO_LEGO, conditions, pauseMs: 0 };
      await this.account.prepare(order, signal);
      const pair = await this.account.order(order, signal);
      isIssued = true;
      const read = await readCertificateFiles(pair, this.time.nowMs());
      if (!read.names.includes(host) || this.time.nowMs() >= renewalMs(read))
        throw new Error('The new certificate lacks the host, or is near its end. Check the clock of the server');
      const issued = { ...read, names: [host], projectId, source: 'acme', caUrl: order.caUrl } as const;
      return { state: 'issued', error: '', conditions, pauseMs: 0, issued };
    } catch (error) {
      if (signal.aborted) return { state: 'mended', error: 'The order was interrupted', conditions, pauseMs: 0 };
      const pauseMs = isIssued ? UNUSABLE_PAUSE_MS : pauseAskedIn(messageOf(error), this.time.nowMs());
      return { state: 'failed', error: messageOf(error), conditions, pauseMs };
    }
  }

  private async save(id: number, { issued, ...outcome }: Result): Promise<void> {
    const nowMs = this.time.nowMs();
    await this.store.transaction(async (tx) => {
      endOrder(tx, id, outcome, nowMs);
      const project = issued && listProjects(tx).find((one) => one.id === issued.projectId);
      if (issued === undefined || project === undefined) return;
      putRouteCertificate(tx, issued);
      tx.emit(certificateEvent(undefined, 'created', { ...issued, project: project.name }));
    });
  }
}
