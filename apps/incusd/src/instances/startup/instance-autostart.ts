import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import { within } from '@incus/base/within.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { isLaneFault } from '@incus/drivers/host/lanes/lane.js';
import { quote } from '@incus/api/values/go-text.js';
import { DriverFactsService } from '../drivers/driver-facts.service.js';
import { Log } from '../../core/log.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { MoveEnds } from '../migration/ends/move-ends.js';
import { GuestEndService } from '../lifecycle/guest-end.service.js';
import { MaintenancePower } from '../lifecycle/maintenance-power.service.js';
import { disksOf, silenceOf, unlessStalled, untilAnswering, untilStalled } from '../../core/stalls.js';
import { hostShutdownMs } from '../lifecycle/power-actions.js';
import { isUnanswered } from '../../core/member/unanswered.js';
import type { SilentServers } from '../../storage/pools/silent-servers.js';
import { wantsAutostart } from '../core/starts-at-boot.js';
import { BootOrder } from './boot-order.js';

/** Starts this member's instances with the daemon, and stops them with the host, in the order of their priorities. */
@Injectable()
export class InstanceAutostart {
  /** The instances whose start with the daemon has failed. */
  private readonly failed = new Set<number>();

  constructor(
    @Inject(BootOrder) private readonly order: BootOrder,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(MaintenancePower) private readonly power: MaintenancePower,
    @Inject(GuestEndService) private readonly ends: GuestEndService,
    @Inject(MoveEnds) private readonly moves: MoveEnds,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Inject(DriverFactsService) private readonly driverFacts: DriverFactsService,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  /** For a host shutdown. Higher `boot.stop.priority` stops first; equal priorities stop in parallel. @returns What has failed. */
  async stopAll(servers?: SilentServers): Promise<string[]> {
    // The stop waits for a start that is under way.
    const running = this.order.instances().filter(({ id }) => this.runtime.isRunning(id) || /start$/.test(this.runtime.activity(id) ?? ''));
    const problems: string[] = [];
    await this.order.stop(running, (instance) =>
      this.stopWithHost(instance, servers).catch((error: unknown) => {
        const about = { instance: instance.name, project: instance.project };
        // As without a quorum. Its last power state is still RUNNING, so it starts again all the same.
        if (isUnanswered(error) && !this.runtime.isRunning(instance.id))
          return this.log.warn({ ...about, reason: messageOf(error) }, 'stopped an instance, but could not record that');
        this.log.error({ ...about, err: error }, 'could not stop an instance');
        problems.push(`Could not stop instance ${quote(instance.name)}: ${messageOf(error)}`);
      }),
    );
    return problems;
  }

  /**
   * Runs in the background while the daemon already serves requests. Higher `boot.autostart.priority` starts first; equal priorities
   * start in parallel.
   */
  startAll(stopping: AbortSignal): Promise<void> {
    return this.startThose(() => true, stopping);
  }

  /** Repeats the failed starts that needed a pool which was unavailable until now. */
  startWithPool(pool: string, stopping: AbortSignal): Promise<void> {
    const usesPool = ({ expandedDevices }: InstanceRecord): boolean => Object.values(expandedDevices).some((one) => one['pool'] === pool);
    return this.startThose((instance) => usesPool(instance) && this.failed.delete(instance.id), stopping);
  }

  private async startThose(isDue: (instance: InstanceRecord) => boolean, stopping: AbortSignal): Promise<void> {
    if (this.thisMember.isWitness) return;
    if (this.thisMember.isEvacuated) return;
    await this.moves.untilRecovered();
    await this.ends.recordMissedEnds(() => this.order.readInstances());
    const instances = await this.order.readInstances();
    const waiting = instances.filter((one) => !this.runtime.isRunning(one.id) && wantsAutostart(one) && isDue(one));
    await this.order.start(waiting, stopping, async (instance) => {
      // A user may have started it, or changed its keys, while it waited.
      if (!stopping.aborted && !this.runtime.isRunning(instance.id) && wantsAutostart(instance))
        await this.startWithHost(instance, stopping);
    });
  }

  private async startWithHost(instance: InstanceRecord, stopping: AbortSignal): Promise<void> {
    try {
      await unlessStalled(disksOf(instance), async () => {
        await this.runtime.untilPromoted(instance);
        await this.power.startAgain(undefined, instance, stopping);
      });
      this.warnings.resolve({ kind: 'autostartFailure', entity: { type: 'instance', id: instance.id } });
    } catch (error) {
      this.failed.add(instance.id);
      this.log.error({ err: error, instance: instance.name, project: instance.project }, 'could not start instances automatically');
      this.warnings.report({ kind: 'autostartFailure', message: messageOf(error), entity: { type: 'instance', id: instance.id } });
      if (silenceOf(disksOf(instance)) === undefined) return;
      this.startAfterStall(instance, stopping).catch((err: unknown) => this.log.error({ err }, 'could not start instances automatically'));
    }
  }

  /** The first attempt may still succeed. */
  private async startAfterStall(instance: InstanceRecord, stopping: AbortSignal): Promise<void> {
    const { id } = instance;
    await untilAnswering(disksOf(instance));
    await this.runtime.untilFree(id);
    if (stopping.aborted) return;
    if (this.runtime.isRunning(id)) this.warnings.resolve({ kind: 'autostartFailure', entity: { type: 'instance', id } });
    else await this.startThose((one) => one.id === id && this.failed.delete(id), stopping);
  }

  /** A guest that waits for a stalled disk or a silent Ceph cannot be killed, and must not keep the other guests from a clean stop. */
  private async stopWithHost(instance: InstanceRecord, servers: SilentServers | undefined): Promise<void> {
    const stop = this.power.stopForHost(instance);
    const pools = disksOf(instance).flatMap(({ pool }) => pool ?? []);
    const stopped = (servers?.waitFor(stop, pools, hostShutdownMs(instance)) ?? stop).then(() => true);
    await untilStalled(disksOf(instance), stopped).catch(async (error: unknown) => {
      if (!isLaneFault(error) || !(await within(hostShutdownMs(instance), stopped))) throw error;
    });
  }

  /** Drivers run their programs for this, so the start of the daemon does not wait for it. */
  async warnOfObstacles(): Promise<void> {
    if (this.thisMember.isWitness) return;
    for (const type of Object.keys(INSTANCE_TYPES)) {
      const obstacle = await this.driverFacts.obstacle(type);
      if (obstacle !== undefined) this.warnings.report({ kind: 'instanceTypeNotOperational', message: `${type}: ${obstacle}` });
    }
  }
}
