import { Injectable } from '@nestjs/common';
import {
  listShutdownMembers,
  type ShutdownMember,
  updateShutdownMember,
} from '@incus/db/repositories/cluster/cluster-shutdown.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { Settings } from '../../core/config/settings.js';
import { until } from '../../core/deadline.js';
import { patiently } from '../evacuation/patience.js';
import { type Lifecycle, LifecycleOf } from '../../core/lifecycle.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { BOOT } from '../../core/member/presence.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { whileQuorumLasts } from '../../core/stop-steps.js';
import { StoreOf } from '../../core/store.port.js';
import { runHostCommand } from './host-command.js';

const RETRY_MS = 500;
const LOOK_MS = 50;
/** For the other members, after this one has stopped its instances. */
const OTHERS_MS = 900_000;
const SILENT_MS = 5_000;
const POWER_OFF_MS = 20_000;
const NO_COMMAND = 'It has no power-off command. Set INCUS_POWEROFF_COMMAND in the environment of its daemon';

/** This member's part of `incus cluster shutdown`: an orderly shutdown that keeps its vote and its copies open until all are done. */
@Injectable()
export class OwnShutdown {
  private readonly loop = new Loop(
    () => this.advance(),
    (err) => {
      this.log.warn({ err }, 'could not confirm the shutdown of the cluster; retrying');
      this.loop.after(RETRY_MS);
    },
  );
  private unwatch: (() => void) | undefined;
  private onFinished: (rows: readonly ShutdownMember[]) => void = () => undefined;
  /** Resolves with the last state of all members, when this one no longer waits for them. */
  readonly finished = new Promise<readonly ShutdownMember[]>((resolve) => (this.onFinished = resolve));

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @LifecycleOf private readonly lifecycle: Lifecycle,
    @Settings private readonly settings: Settings,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    const look = (): void => void this.loop.now();
    this.unwatch = this.store.watch(({ changes }) => void (changes.some(({ table }) => table === 'cluster_shutdown_members') && look()), {
      onGap: look,
    });
    look();
  }

  stop(): Promise<void> {
    this.unwatch?.();
    return this.loop.stop();
  }

  /** This member's row, if this daemon takes part in a shutdown that has begun. */
  underway(view: View): ShutdownMember | undefined {
    const own = this.ownRow(view);
    return own?.daemonBoot === BOOT && (own.state === 'stopping' || own.state === 'stopped') ? own : undefined;
  }

  /** Call when the instances have stopped and their copies are updated. @param problems What has failed in that. */
  async awaitOthers(problems: readonly string[]): Promise<void> {
    const own = this.store.readNow((view) => this.underway(view));
    if (own === undefined) return;
    const stopped: ShutdownMember = { ...own, state: 'stopped', message: problems.join('. ') };
    const recorded = patiently(() => this.store.transaction(async (tx) => updateShutdownMember(tx, stopped))).catch((err: unknown) =>
      this.log.warn({ err }, 'could not tell the cluster that this member has stopped its instances'),
    );
    const ended = new AbortController();
    const areDone = (): boolean => ended.signal.aborted || !this.store.readNow(listShutdownMembers).some((row) => this.isAtWork(row));
    await whileQuorumLasts(this.store, Promise.all([recorded, until(areDone, OTHERS_MS, LOOK_MS)]));
    ended.abort();
    this.onFinished(this.store.readNow(listShutdownMembers).map((row) => (row.nodeId === own.nodeId ? stopped : row)));
  }

  /** Call last. @throws Fault if the command fails */
  async powerOffIfAsked(): Promise<void> {
    if (this.store.readNow((view) => this.underway(view))?.powerOff !== true) return;
    this.log.warn('powering the host off');
    await runHostCommand(this.settings, 'power-off', POWER_OFF_MS);
  }

  private isAtWork({ nodeId, state, daemonBoot }: ShutdownMember): boolean {
    const node = this.peers.find(nodeId);
    if (state !== 'stopping' || node === undefined || nodeId === this.thisMember.id) return false;
    return this.peers.silentMs(node.identity?.member ?? '') < SILENT_MS && (this.peers.presenceOf(node)?.boot ?? daemonBoot) === daemonBoot;
  }

  private ownRow(view: View): ShutdownMember | undefined {
    if (!this.thisMember.isClustered) return undefined;
    return listShutdownMembers(view).find(({ nodeId }) => nodeId === this.thisMember.id);
  }

  private async advance(): Promise<void> {
    if (this.store.readNow((view) => this.underway(view)) !== undefined) {
      if (this.lifecycle.requestStop({ force: false, host: true, isClusterWide: true })) this.log.warn('shutting down with the cluster');
      return;
    }
    if (this.store.readNow((view) => this.ownRow(view))?.state !== 'asked') return;
    if (this.lifecycle.phase !== 'ready') return this.loop.after(RETRY_MS);
    await this.store.transaction(async (tx) => {
      const own = this.ownRow(tx);
      if (own?.state !== 'asked') return;
      const isAble = !own.powerOff || this.settings.powerOffCommand !== '';
      updateShutdownMember(
        tx,
        isAble ? { ...own, state: 'confirmed', daemonBoot: BOOT } : { ...own, state: 'refused', message: NO_COMMAND },
      );
    });
  }
}
