import type { Neighbour } from '@incus/drivers/host/helpers/host-monitor.js';
import type { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import type { NetworkDrivers } from '../../networks/network-drivers.port.js';

/** Events within this time cause one sweep. It is shorter than the five seconds after which the kernel probes an entry. */
const SETTLE_MS = 2_000;

/** Deletes the entries of ARP and NDP from which a network would answer with the former owner of an address (decision 149). */
export class NeighbourSweeper {
  private links: Set<string> | 'all' = new Set();
  private readonly sweeps = new Loop(
    () => this.sweep(),
    (err) => this.log.warn({ err }, 'could not delete stale neighbour entries'),
  );

  constructor(
    private readonly drivers: NetworkDrivers,
    private readonly log: Log,
  ) {}

  /** @param entry One that is no longer confirmed. Undefined: any may be. */
  suspect(entry?: Neighbour): void {
    if (entry === undefined) this.links = 'all';
    else if (![...this.drivers.values()].some((driver) => driver.mayMislead?.(entry))) return;
    else if (this.links !== 'all') this.links.add(entry.link);
    this.sweeps.after(SETTLE_MS);
  }

  stop(): Promise<void> {
    return this.sweeps.stop();
  }

  private async sweep(): Promise<void> {
    const links = this.links === 'all' ? undefined : this.links;
    this.links = new Set();
    for (const driver of this.drivers.values()) await driver.dropMisleading?.(links);
  }
}
