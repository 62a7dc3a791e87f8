import { Inject, Injectable } from '@nestjs/common';
import { type BlockedForwarding, blockedForwarding } from '@incus/drivers/network/bridge/blocked-forwarding.js';
import { filtersBridges } from '@incus/drivers/network/bridge/bridge-netfilter.js';
import type { NetworkSpec } from '@incus/drivers/network/driver.js';
import { hostNameOf } from '@incus/drivers/network/links/host-names.js';
import { Settings } from '../../config/settings.js';
import { Log } from '../../log.js';
import { Loop } from '../../loop.js';
import { WarningsService } from '../../warnings/warnings.service.js';
import { NetworksHere } from '../state/networks-here.js';

/** Other firewalls change at any time: Docker's with its first container, others with a reload. */
const LOOK_MS = 60_000;

/** Warns when the host's firewall blocks instances: another program's rules drop their traffic, or bridge netfilter is off. */
@Injectable()
export class ForwardingWatch {
  private readonly checks = new Loop(
    () => this.compare(),
    (err) => this.log.warn({ err }, 'could not read the firewall of this host'),
  );
  private isStarted = false;
  /** Network id → what was reported. */
  private readonly reported = new Map<number, string>();

  constructor(
    @Settings private readonly settings: Settings,
    @Inject(NetworksHere) private readonly here: NetworksHere,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    if (this.settings.fake) return;
    this.isStarted = true;
    this.checks.every(LOOK_MS);
    this.look();
  }

  stop(): Promise<void> {
    return this.checks.stop();
  }

  /** Checks the firewall now. Call it when a network is new or its addresses have changed. */
  look(): void {
    if (this.isStarted) void this.checks.now();
  }

  /** Warns if instances cannot reach the forwards of their own bridge: that needs bridged packets to pass the firewall. */
  async checkForwards({ id, forwards = [] }: NetworkSpec): Promise<void> {
    const entity = { type: 'network', id } as const;
    const families = new Set(forwards.map(({ listenAddress }) => (listenAddress.includes(':') ? 6 : 4)));
    const missing: string[] = [];
    for (const family of families) if (!(await filtersBridges(family))) missing.push(`IPv${family}`);
    if (missing.length === 0) return this.warnings.resolve({ kind: 'bridgeNetfilterNotEnabled', entity });
    const message = `${missing.join(', ')} bridge netfilter not enabled. Instances using the bridge will not be able to connect to the forward listen IPs`;
    this.warnings.report({ kind: 'bridgeNetfilterNotEnabled', message, entity });
  }

  private async compare(): Promise<void> {
    const networks = this.here.routedByHost.map((network) => ({ ...network, name: hostNameOf(network) }));
    const blocked = await blockedForwarding(networks);
    for (const { id, name } of networks) {
      const entity = { type: 'network', id } as const;
      const message = messageOf(name, blocked.get(id) ?? []);
      if (message === this.reported.get(id)) continue;
      if (message === '') this.warnings.resolve({ kind: 'forwardingBlocked', entity });
      else this.warnings.report({ kind: 'forwardingBlocked', message, entity });
      this.reported.set(id, message);
    }
  }
}

function messageOf(bridge: string, blocked: readonly BlockedForwarding[]): string {
  if (blocked.length === 0) return '';
  const chains = blocked.map(({ chain }) => `"${chain}"`).join(' and ');
  const commands = [...new Set(blocked.flatMap(({ remedy }) => remedy))].join('; ');
  return `The firewall chain ${chains} drops traffic of instances on "${bridge}". To let it through, run: ${commands}`;
}
