import { Inject, Injectable } from '@nestjs/common';
import { getNetworkType } from '@incus/drivers/network/registry.js';
import { readFile } from '@incus/drivers/host/lanes/files.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { aligned, Loop } from '../../core/loop.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';
import { NetworksHere } from '../state/networks-here.js';

/** The carrier is polled: the daemon gets no event when a cable is unplugged. */
const LOOK_MS = 10_000;

/** Warns while an interface of the host that a network uses has no carrier. */
@Injectable()
export class UplinkWatch {
  private readonly checks = new Loop(
    () => this.look(),
    (err) => this.log.warn({ err }, 'could not read the state of uplinks'),
  );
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
    this.checks.every(aligned(LOOK_MS));
    void this.checks.now();
  }

  stop(): void {
    this.checks.cancel();
  }

  async look(): Promise<void> {
    for (const network of this.here.all) {
      const down: string[] = [];
      for (const name of getNetworkType(network.type).externalInterfaces(network.config)) if (await isDown(name)) down.push(name);
      const message =
        down.length === 0 ? '' : `No connection on ${down.map((name) => `"${name}"`).join(' and ')} of network "${network.name}"`;
      if (message === this.reported.get(network.id)) continue;
      const entity = { type: 'network', id: network.id } as const;
      if (message === '') this.warnings.resolve({ kind: 'uplinkDown', entity });
      else this.warnings.report({ kind: 'uplinkDown', message, entity });
      this.reported.set(network.id, message);
    }
  }
}

/** A missing interface does not count: it was passed to an instance, or the network is already reported as unavailable. */
async function isDown(name: string): Promise<boolean> {
  const state = await readFile(`/sys/class/net/${name}/operstate`, 'utf8').catch(() => '');
  return ['down', 'lowerlayerdown'].includes(state.trim());
}
