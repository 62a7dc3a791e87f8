import { Inject, Injectable } from '@nestjs/common';
import { metricsAddresses, setMetricsAddress } from '@incus/db/repositories/cluster/nodes-metrics-addresses.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { HttpsListener } from '../../server/https-listener.js';

const RETRY_MS = 10_000;

/** Stores where this member listens for metrics, so that every member can tell Prometheus. */
@Injectable()
export class MetricsAddressReconciler {
  private readonly passes = new Loop(
    () => this.announce(),
    (err) => {
      this.log.warn({ err }, 'could not store the metrics address of this member; retrying');
      this.passes.after(RETRY_MS);
    },
  );
  private unwatch: (() => void) | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(HttpsListener) private readonly https: HttpsListener,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    const look = (): void => void this.passes.now();
    this.https.onMoved = look;
    this.unwatch = this.store.watch(({ changes }) => void (changes.some(({ table }) => table === 'nodes') && look()), { onGap: look });
    look();
  }

  stop(): Promise<void> {
    this.unwatch?.();
    return this.passes.stop();
  }

  private async announce(): Promise<void> {
    const { id, isClustered } = this.thisMember;
    const address = this.https.metricsAddress;
    if (!isClustered || this.store.readNow(metricsAddresses).get(id) === address) return;
    // The server may have joined a different cluster, and has a different ID there.
    await this.store.transaction(async (tx) => void (this.thisMember.id === id && setMetricsAddress(tx, id, address)));
  }
}
