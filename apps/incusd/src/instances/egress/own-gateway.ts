import { Inject, Injectable } from '@nestjs/common';
import { publicMessageOf } from '@incus/base/fault.js';
import type { Commit, Store } from '@incus/db/store/store.js';
import { ClosedPorts } from '@incus/drivers/network/egress/closed-ports.js';
import { type EgressGateway, egressGatewayOf } from '@incus/drivers/network/egress/egress-gateway.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { StoreOf } from '../../core/store.port.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';
import { GatewaySettingsSource } from './gateway-settings.js';

/** Changes within this time are applied together, and a failed start is retried after it. */
const PAUSE_MS = 2_000;
const WARNING = { kind: 'egressGatewayDown' } as const;

/** This member's egress gateway, with its settings and its warning. The supervisor keeps its processes. */
@Injectable()
export class OwnGateway {
  readonly driver: EgressGateway;
  readonly closedPorts: ClosedPorts;
  private readonly source: GatewaySettingsSource;
  private readonly passes = new Loop(
    () => this.pass(),
    (err) => this.log.error({ err }, 'could not apply the settings of the egress gateway'),
  );
  private reported: string | undefined;

  constructor(
    @Settings settings: Settings,
    @StoreOf store: Store,
    @PeersOf peers: Peers,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Log private readonly log: Log,
  ) {
    this.closedPorts = new ClosedPorts(settings.paths.run);
    this.source = new GatewaySettingsSource(store, peers, log, () => this.apply());
    this.driver = egressGatewayOf(settings.paths.run);
    this.driver.settings = (guests) => this.source.read(guests);
    this.driver.repairSoon = () => this.passes.after(PAUSE_MS);
  }

  /** Empty if the gateway works. */
  get problem(): string {
    const { failure } = this.driver;
    return failure === undefined ? '' : `The egress gateway is down, so allowed names are refused too: ${publicMessageOf(failure)}`;
  }

  /** Applies at once a change of an instance that a list names. */
  followInstances(commit: Commit): void {
    if (this.source.namedInstances.isChangedBy(commit)) void this.passes.now();
  }

  apply(): Promise<void> {
    return this.passes.now();
  }

  async stop(): Promise<void> {
    this.source.stop();
    await this.passes.stop();
  }

  private async pass(): Promise<void> {
    await this.driver.repair();
    this.source.followMembers((await this.driver.guests()).length > 0);
    const message = this.problem;
    if (message === this.reported) return;
    this.reported = message;
    if (message === '') return this.warnings.resolve(WARNING);
    this.warnings.report({ ...WARNING, message });
    this.log.error({ err: this.driver.failure }, 'the egress gateway is down');
  }
}
