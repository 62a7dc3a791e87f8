import { Inject, Injectable } from '@nestjs/common';
import { isWindows } from '@incus/api/instances/vm-hardware.js';
import { quote } from '@incus/api/values/go-text.js';
import { atOnce } from '@incus/base/at-once.js';
import { Fault, publicMessageOf } from '@incus/base/fault.js';
import { within } from '@incus/base/within.js';
import { findInstanceById, type InstanceRecord, patchInstanceConfig } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../core/clock.js';
import { SLOW_WORK } from '../../core/operations/slow-work.js';
import { StoreOf } from '../../core/store.port.js';
import { IDENTITY_BOOT } from '../core/identity-boot.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { boundedOutcome, type CommandOutcome } from '../health-checks/bounded-command.js';
import { InstancePowerService } from '../lifecycle/instance-power.service.js';
import { InstanceStopService } from '../lifecycle/instance-stop.service.js';
import { PLAIN_START } from '../lifecycle/power-actions.js';
import { PowerQueue } from '../lifecycle/power-queue.js';
import type { StopRecord } from '../lifecycle/stop-records.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import type { ForkRequest } from './fork-planner.js';
import { IDENTITY_SCRIPT } from './identity-script.js';

const AGENT_MS = { usual: 120_000, emulated: 600_000 };
const COMMAND_MS = 60_000;
const POLL_MS = 250;
const PATH = '/usr/sbin:/usr/bin:/sbin:/bin:/run/current-system/sw/bin';

/**
 * Gives the forks of a VM their own machine IDs. Only the guest may write its disk, and systemd reads the ID before the agent starts. So
 * each fork boots once without a network, up to its agent.
 */
@Injectable()
export class VmIdentities {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(InstancePowerService) private readonly power: InstancePowerService,
    @Inject(PowerQueue) private readonly queue: PowerQueue,
    @Inject(InstanceStopService) private readonly stops: InstanceStopService,
  ) {}

  /** Warns of each fork that keeps its parent's identity. @param copy Creates the forks. */
  async renew(request: ForkRequest, signal: AbortSignal, copy: () => Promise<readonly InstanceRecord[]>): Promise<void> {
    let obstacle = await this.flush(request);
    const kept: string[] = [];
    await atOnce(await copy(), SLOW_WORK.autostart.slots, async (fork) => {
      // All forks have the same disk, so the later ones would fail in the same way.
      const problem = obstacle ?? (await this.renewOne(request, fork, signal));
      signal.throwIfAborted();
      if (problem === undefined) return;
      obstacle = problem;
      kept.push(quote(fork.name));
    });
    if (obstacle !== undefined)
      request.caller.warn?.(`Could not renew the machine ID of ${kept.join(', ')}, so DHCP may repeat the parent's address: ${obstacle}`);
  }

  /** Makes a running parent write its cached data. @returns Why its forks will have no usable agent. */
  private async flush({ caller, parent }: ForkRequest): Promise<string | undefined> {
    if (isWindows(parent.expandedConfig)) return 'Windows needs sysprep before a fork';
    if (!this.runtime.isRunning(parent.id)) return undefined;
    const [synced] = await Promise.allSettled([this.runtime.isFrozen(parent.id) ? undefined : this.exec(parent, ['sync'])]);
    if (synced.status === 'rejected' || synced.value?.status !== 0)
      caller.warn?.(`Could not run "sync" in ${quote(parent.name)}, so its forks may lack the latest writes`);
    return synced.status === 'rejected' ? publicMessageOf(synced.reason) : undefined;
  }

  /** @returns Why it failed. */
  private async renewOne({ caller }: ForkRequest, fork: InstanceRecord, signal: AbortSignal): Promise<string | undefined> {
    const setTrigger = (trigger: string): Promise<void> =>
      this.store.transaction(async (tx) => patchInstanceConfig(tx, fork.id, { 'volatile.apply_template': trigger }));
    await setTrigger(IDENTITY_BOOT);
    this.runtime.awaitingIdentity.add(fork.id);
    const problem = await this.power
      .apply(caller, fork, PLAIN_START, signal)
      .then(() => this.runScript(fork, signal))
      .then(() => undefined, publicMessageOf);
    this.runtime.awaitingIdentity.delete(fork.id);
    const record: StopRecord = { caller, reason: 'requested', event: 'instance-stopped', keepsEphemeral: true };
    await this.queue.run(fork, { activity: 'stop', graceMs: 0, record }, async () => {
      if (this.runtime.isRunning(fork.id)) await this.stops.stopWithin(this.current(fork), 0, record);
      await setTrigger('copy');
    });
    return problem;
  }

  private async runScript(fork: InstanceRecord, signal: AbortSignal): Promise<void> {
    await this.untilAgent(fork, signal);
    const { 'volatile.uuid': uuid = '', 'volatile.cloud-init.instance-id': cloudId = fork.name } = fork.config;
    const outcome = await this.exec(fork, ['/bin/sh', '-c', IDENTITY_SCRIPT, 'sh', uuid.replaceAll('-', ''), fork.name, cloudId]);
    if (outcome === undefined) throw new Fault('unavailable', 'The guest did not write its files in time');
    if (outcome.status !== 0)
      throw new Fault('unavailable', `The guest failed with status ${outcome.status}: ${quote(outcome.output.trim())}`);
  }

  private async untilAgent(fork: InstanceRecord, signal: AbortSignal): Promise<void> {
    const limitMs = this.runtime.requireHandle(fork.id).isEmulated === true ? AGENT_MS.emulated : AGENT_MS.usual;
    const deadlineMs = performance.now() + limitMs;
    while (performance.now() < deadlineMs && this.runtime.isActive(fork.id)) {
      const [answer] = await Promise.allSettled([this.exec(fork, ['true'])]);
      if (answer.status === 'fulfilled' && answer.value !== undefined) return;
      await clock.sleep(POLL_MS, signal);
    }
    throw new Fault('unavailable', 'The agent did not start. Install it in the parent, or empty /etc/machine-id there');
  }

  /** @returns Undefined if it takes too long. @throws Fault without an agent */
  private async exec(vm: InstanceRecord, command: readonly string[]): Promise<CommandOutcome | undefined> {
    const ended = new AbortController();
    const run = async (): Promise<CommandOutcome> => {
      const request = { command, environment: { PATH }, user: 0, group: 0, cwd: '/', terminal: undefined };
      const session = await this.runtime
        .driver(vm.type)
        .exec(this.specs.known(this.current(vm)), this.runtime.requireHandle(vm.id), request);
      session.stdin.end();
      return boundedOutcome(session, ended.signal);
    };
    return within(COMMAND_MS, run()).finally(() => ended.abort());
  }

  /** A start adds volatile keys. */
  private current(vm: InstanceRecord): InstanceRecord {
    return this.store.readNow((view) => findInstanceById(view, vm.id)) ?? vm;
  }
}
