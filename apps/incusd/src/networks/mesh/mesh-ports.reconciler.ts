import { Inject, Injectable } from '@nestjs/common';
import type { Commit, Store } from '@incus/db/store/store.js';
import { capabilitiesOf } from '@incus/drivers/network/registry.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { Retries } from '../../core/retries.js';
import { StoreOf } from '../../core/store.port.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';
import { type NetworkDrivers, NetworkDriversOf } from '../network-drivers.port.js';
import { NetworksHere } from '../state/networks-here.js';
import { messageOf } from '@incus/base/fault.js';

/** Applies the changed ports of NICs to this member. Its cost depends on the change, not on the size of the network. */
@Injectable()
export class MeshPortsReconciler {
  /** MAC addresses by the ID of their network. */
  private changed = new Map<number, Set<string>>();
  private readonly passes = new Loop(
    () => this.pass(),
    (err) => this.log.error({ err }, 'could not apply the ports of mesh networks'),
  );
  private readonly retries = new Retries<number>((id, err) => this.report(id, err));
  private unwatch: (() => void) | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @NetworkDriversOf private readonly drivers: NetworkDrivers,
    @Inject(NetworksHere) private readonly here: NetworksHere,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Log private readonly log: Log,
  ) {}

  /** Call before the networks start, so that no change falls between their start and this one. */
  start(): void {
    const onGap = (): void => {
      for (const { id } of this.here.all.filter((one) => capabilitiesOf(one).portsInDatabase))
        void this.retries.run(id, () => this.repair(id));
    };
    this.unwatch = this.store.watch((commit) => this.hear(commit), { onGap });
  }

  async stop(): Promise<void> {
    this.unwatch?.();
    await Promise.all([this.passes.stop(), this.retries.stop()]);
  }

  private hear({ changes }: Commit): void {
    for (const { table, before, after } of changes) {
      const row = after ?? before;
      if (table !== 'mesh_ports' || row === undefined || row['instance_id'] === null) continue;
      const id = Number(row['network_id']);
      this.changed.set(id, (this.changed.get(id) ?? new Set<string>()).add(String(row['hwaddr'])));
      void this.passes.now();
    }
  }

  private async pass(): Promise<void> {
    const { changed } = this;
    this.changed = new Map();
    for (const [id, hwaddrs] of changed)
      await this.follow(id, [...hwaddrs]).catch((error: unknown) => {
        this.report(id, error);
        this.retries.later(id, () => this.repair(id));
      });
  }

  private async follow(id: number, hwaddrs?: readonly string[]): Promise<void> {
    for (const driver of this.drivers.values()) await driver.followPorts?.(id, hwaddrs);
  }

  private async repair(id: number): Promise<void> {
    await this.follow(id);
    this.warnings.resolve(warningOf(id));
  }

  private report(id: number, err: unknown): void {
    this.log.error({ err, network: this.here.find(id)?.name }, 'could not apply the ports of a mesh network; retrying');
    this.warnings.report({ ...warningOf(id), message: `New and moved NICs are not reachable from this member: ${messageOf(err)}` });
  }
}

const warningOf = (id: number) => ({ kind: 'changeNotApplied', entity: { type: 'network', id } }) as const;
