import { Inject, Injectable } from '@nestjs/common';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import { requireSnapshotsAllowed, requireVolumeOptions } from '@incus/db/repositories/admission/project-rules.js';
import type { Store } from '@incus/db/store/store.js';
import type { MigrationHeader } from '@incus/drivers/storage/transport/migration-messages.js';
import type { Caller } from '../../../core/access/caller.js';
import type { Operation } from '../../../core/operations/operation.js';
import { StoreOf } from '../../../core/store.port.js';
import type { MigrationLink } from '../../../storage/migration/migration-link.js';
import type { Known } from '../../admission/config-checks.js';
import { adoptedConfig } from '../../core/own-identity.js';
import { PendingNames } from '../../core/pending-names.js';
import type { NewInstancePlan } from '../../create/new-instance-planner.js';
import { NewInstanceWriter } from '../../create/new-instance-writer.js';
import { insertVolumeRows, type VolumeRows } from '../../create/volume-rows.js';
import { checkLiveOffer, liveFields } from '../live/live-offer.js';
import { ServerHandover } from './server-handover.service.js';
import { SinkPlanner } from './sink-planner.js';
import { type Agreement, type SinkSteps, SinkTransfer } from './sink-transfer.js';

interface Offered {
  readonly peer: MigrationLink;
  readonly offer: MigrationHeader;
  readonly isLive: boolean;
}

/** Receives a migration as a new instance. */
@Injectable()
export class SinkCreation {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(SinkPlanner) private readonly planner: SinkPlanner,
    @Inject(PendingNames) private readonly names: PendingNames,
    @Inject(SinkTransfer) private readonly transfer: SinkTransfer,
    @Inject(NewInstanceWriter) private readonly writer: NewInstanceWriter,
    @Inject(ServerHandover) private readonly handover: ServerHandover,
  ) {}

  /** Plans the instance and reserves its name. @throws Fault */
  async prepare(caller: Caller, post: InstancesPost, name: string, known: Known): Promise<SinkSteps> {
    const plan = await this.planner.plan(caller, post, name, known);
    let isLive = false;
    return {
      over: this.names.reserve(plan.volume.project, name),
      receive: async (peer, operation, signal) => {
        const offer = await peer.receiveHeader();
        isLive = checkLiveOffer(peer, offer, post.source.live === true ? plan.nics : undefined);
        const create = (): Promise<Agreement> =>
          this.receive(caller, isLive ? withoutTemplates(plan) : plan, { peer, offer, isLive }, operation, signal);
        await (isLive ? this.handover.receive(caller, plan, peer, create, signal) : create());
      },
      after: async (signal) => {
        if (post.start && !isLive) await this.writer.start(caller, plan, signal);
      },
    };
  }

  private async receive(
    caller: Caller,
    plan: NewInstancePlan,
    { peer, offer, isLive }: Offered,
    operation: Operation,
    signal: AbortSignal,
  ): Promise<Agreement> {
    const { volume, instance } = plan;
    await this.transfer.requireNoVolume(volume);
    const snapshots = this.transfer.snapshotsIn(offer, volume);
    this.store.readNow((view) => requireSnapshotsAllowed(view, volume.project, snapshots.length));
    await this.transfer.validate(instance.project.name, instance, snapshots);
    const live = isLive ? liveFields(plan.nics) : {};
    const agreed = await this.transfer.agree(peer, offer, volume, { snapshots, refresh: false, withSnapshots: snapshots.length > 0 }, live);
    if (isLive) peer.watch();
    const rows: VolumeRows = {
      volume: { ...this.transfer.describe(volume, agreed), createdAt: instance.createdAt },
      snapshots: snapshots.map(({ name, createdAt }) => ({ name, createdAt, ...this.transfer.describe(volume, agreed, name) })),
    };
    await this.writer.write(caller, plan, {
      snapshots: snapshots.map((snapshot) => ({ ...snapshot, config: adoptedConfig(snapshot.config, instance.config) })),
      makeVolume: async (made) => {
        const configured = { ...volume, config: rows.volume.config };
        this.store.readNow((view) => requireVolumeOptions(view, configured));
        await this.transfer.receive(peer, configured, agreed, { ownerUid: plan.ownerUid, operation, signal });
        made();
      },
      insertVolumeRows: (tx) => insertVolumeRows(tx, plan, rows),
    });
    return agreed;
  }
}

/** For a VM that arrives running: its agent would reboot it after it has applied the templates of cloud-init. */
function withoutTemplates(plan: NewInstancePlan): NewInstancePlan {
  const { 'volatile.apply_template': _trigger, ...config } = plan.instance.config;
  return { ...plan, instance: { ...plan.instance, config } };
}
