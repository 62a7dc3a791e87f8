import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import { unreachable } from '@incus/base/invariant.js';
import { within } from '@incus/base/within.js';
import { changeReboot, listReboots, type RebootRecord } from '@incus/db/repositories/cluster/nodes-reboots.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { bootId } from '@incus/drivers/host/kernel/boot.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { RebootReadiness } from './reboot-readiness.js';
import { REBOOT_MS, RebootSteps } from './reboot-steps.js';
import { isUnanswered } from '../../core/member/unanswered.js';

const LOOK_MS = 1_000;
/** For a healthy cluster before the evacuation, and for a healthy member after the reboot. */
const HEALTH_MS = 1_800_000;
/** A shutdown may kill the command that began it. */
const FAILURE_MS = 5_000;
const NO_COMMAND = 'It has no reboot command. Set INCUS_REBOOT_COMMAND in the environment of its daemon';
const RESUMED = 'An interrupted evacuation or restore has not ended';
const STAYS_EVACUATED = 'The member stays evacuated until you run "incus cluster restore"';

/** Takes this member through its part of a rolling reboot. Its row says how far it has come, also to the daemon after the reboot. */
@Injectable()
export class OwnReboot {
  private readonly loop = new Loop(
    () => this.advance(),
    (err) => {
      this.log.warn({ err }, 'could not continue the rolling reboot; retrying');
      this.loop.after(LOOK_MS);
    },
  );
  /** Since when the present step has waited, by `performance.now`. */
  private waiting: { readonly step: string; readonly sinceMs: number } | undefined;
  private failure: { readonly message: string; readonly atMs: number } | undefined;
  private unwatch: (() => void) | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(RebootSteps) private readonly steps: RebootSteps,
    @Inject(RebootReadiness) private readonly readiness: RebootReadiness,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    const look = (): void => void this.loop.now();
    this.unwatch = this.store.watch(({ changes }) => void (changes.some(({ table }) => table === 'nodes_reboots') && look()), {
      onGap: look,
    });
    look();
  }

  /** It does not wait for an evacuation: the next daemon continues that. A shutdown counts as the reboot, whatever the boot ID says later. */
  async stop({ host }: { readonly host: boolean }): Promise<void> {
    this.unwatch?.();
    void this.loop.stop();
    const own = this.rows().find(({ nodeId }) => nodeId === this.thisMember.id);
    if (host && own?.status === 'rebooting') await within(FAILURE_MS, Promise.allSettled([this.change(own, { hostBoot: '' })]));
  }

  private rows(): RebootRecord[] {
    return this.store.readNow(listReboots);
  }

  private async advance(): Promise<void> {
    const rows = this.rows();
    const own = rows.find(({ nodeId }) => nodeId === this.thisMember.id);
    if (own === undefined || this.loop.isStopped) return;
    try {
      await this.step(own, rows);
    } catch (error) {
      if (this.loop.isStopped) return;
      if (isUnanswered(error)) throw error;
      this.log.error({ err: error }, 'the rolling reboot has failed');
      const advice = this.thisMember.isEvacuated ? `. ${STAYS_EVACUATED}` : '';
      await this.change(own, { status: 'failed', message: `${messageOf(error)}${advice}` });
    }
  }

  private async step(own: RebootRecord, rows: readonly RebootRecord[]): Promise<unknown> {
    switch (own.status) {
      case 'asked':
        return this.change(own, this.steps.hasCommand ? { status: 'waiting' } : { status: 'failed', message: NO_COMMAND });
      case 'waiting': {
        const isNext = rows.find(({ status }) => status !== 'done') === own && rows.every(({ status }) => status !== 'asked');
        return isNext && (await this.isReady(own, this.readiness.beforeLeaving())) && this.change(own, { status: 'evacuating' });
      }
      case 'evacuating':
        if (!(await this.steps.change('evacuate'))) return this.isReady(own, RESUMED);
        return (await this.isReady(own, this.readiness.beforeLeaving())) && this.reboot(own);
      case 'rebooting':
        return own.hostBoot === bootId() ? this.awaitShutdown(own) : this.change(own, { status: 'restoring' });
      case 'restoring':
        if (!(await this.isReady(own, this.readiness.afterReturn()))) return undefined;
        return (await this.steps.change('restore')) ? this.change(own, { status: 'done' }) : this.isReady(own, RESUMED);
      case 'done':
      case 'failed':
      case 'cancelled':
        return undefined;
      default:
        return unreachable(own.status, 'status of a reboot');
    }
  }

  /** The row comes first, so the command runs at most once. */
  private async reboot(own: RebootRecord): Promise<void> {
    this.failure = undefined;
    if (!(await this.change(own, { status: 'rebooting', hostBoot: bootId() }))) return;
    this.log.warn('rebooting the host');
    this.steps.reboot().catch((error: unknown) => (this.failure = { message: messageOf(error), atMs: performance.now() }));
  }

  private awaitShutdown(own: RebootRecord): void {
    if (this.failure !== undefined && performance.now() - this.failure.atMs > FAILURE_MS) throw new Error(this.failure.message);
    if (this.waitedMs(own) > REBOOT_MS) throw new Error(`The host did not go down within ${REBOOT_MS / 60_000} minutes`);
    this.loop.after(LOOK_MS);
  }

  /** @throws When the obstacle has lasted too long */
  private async isReady(own: RebootRecord, obstacle: string | undefined): Promise<boolean> {
    if (obstacle === undefined) return true;
    const waitedMs = this.waitedMs(own);
    if (waitedMs > HEALTH_MS) throw new Error(`Gave up after ${HEALTH_MS / 60_000} minutes: ${obstacle}`);
    // Most obstacles last only a moment.
    if (waitedMs > 2 * LOOK_MS && own.message !== obstacle) await this.change(own, { message: obstacle });
    this.loop.after(LOOK_MS);
    return false;
  }

  private waitedMs({ id, status }: RebootRecord): number {
    const [step, nowMs] = [`${id} ${status}`, performance.now()];
    if (this.waiting?.step !== step) this.waiting = { step, sinceMs: nowMs };
    return nowMs - this.waiting.sinceMs;
  }

  private change(own: RebootRecord, changes: Parameters<typeof changeReboot>[2]): Promise<boolean> {
    return this.store.transaction(async (tx) => changeReboot(tx, own, changes));
  }
}
