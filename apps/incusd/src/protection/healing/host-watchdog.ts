import { Inject, Injectable } from '@nestjs/common';
import { quote } from '@incus/api/values/go-text.js';
import type { Store } from '@incus/db/store/store.js';
import { MemberLease } from '@incus/drivers/instance/lease/member-lease.js';
import { Watchdog } from '@incus/drivers/instance/lease/watchdog.js';
import { Settings } from '../../core/config/settings.js';
import { until } from '../../core/deadline.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { rounds } from '../../core/member/rounds.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { ServerConfigService } from '../../server/server-config.service.js';
import { StoreOf } from '../../core/store.port.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';

const ROUND_MS = 2_000;
const ANSWER_MS = 3_000;
const LOOK_MS = 50;
const NO_ANSWER = 'the fence process does not answer. One that an older version started needs a reboot, or healing turned off and on';

/** `cluster.watchdog_device`: has the fence hold the watchdog while this member has a lease, and warns if it does not. */
@Injectable()
export class HostWatchdog {
  /** See `Step`. */
  readonly needsNoQuorum = true;
  private readonly watchdog: Watchdog;
  private readonly lease: MemberLease;
  private problem: string | undefined;
  private readonly loop = new Loop(
    () => this.follow(),
    (err) => this.log.error({ err }, 'could not set up the watchdog'),
  );

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(ServerConfigService) private readonly config: ServerConfigService,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Settings { paths }: Settings,
    @Log private readonly log: Log,
  ) {
    this.watchdog = new Watchdog(paths.run);
    this.lease = new MemberLease(paths.run, paths.sidecar);
  }

  start(): void {
    void this.loop.now();
    this.loop.every(rounds(this.store, ROUND_MS));
  }

  /** When only the daemon stops, the fence keeps the watchdog. A shutdown kills the fence, which must not reset the host. */
  async stop({ host }: { readonly host: boolean }): Promise<void> {
    await this.loop.stop();
    if (!host || !this.watchdog.isRequested) return;
    this.watchdog.request(undefined);
    if (!(await until(() => this.watchdog.state === undefined, ANSWER_MS, LOOK_MS))) this.log.error('could not turn the watchdog off');
  }

  private async follow(): Promise<void> {
    const device = this.config.values().text('cluster.watchdog_device');
    const refusal = this.watchdog.request(device === '' ? undefined : device);
    const problem = refusal ?? (device === '' || this.lease.current === undefined ? undefined : await this.problemOfFence());
    if (problem === this.problem) return;
    this.problem = problem;
    if (problem === undefined) return this.warnings.resolve({ kind: 'watchdogNotArmed', nodeId: this.thisMember.id });
    this.warnings.report({ kind: 'watchdogNotArmed', message: `Watchdog ${quote(device)} is not in use: ${problem}` });
  }

  private async problemOfFence(): Promise<string | undefined> {
    await until(() => this.watchdog.state !== undefined, ANSWER_MS, LOOK_MS);
    const { state = NO_ANSWER } = this.watchdog;
    return state === 'armed' ? undefined : state;
  }
}
