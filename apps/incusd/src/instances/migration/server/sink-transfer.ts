import { Inject, Injectable } from '@nestjs/common';
import { Fault, notImplemented } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { NewInstanceSnapshot } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { expand, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { effectiveProject, getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { CRIU_NONE, type MigrationHeader } from '@incus/drivers/storage/transport/migration-messages.js';
import type { TransferScope } from '@incus/drivers/storage/contract/transfers.js';
import type { Operation } from '../../../core/operations/operation.js';
import { InstanceVolumeTransfers } from '../../../storage/instance-volumes/instance-volume-transfers.port.js';
import type { InstanceVolume } from '../../../storage/instance-volumes/instance-volumes.port.js';
import { StoreOf } from '../../../core/store.port.js';
import type { DescribedVolume } from '../../../storage/migration/migration-index.js';
import type { MigrationLink } from '../../../storage/migration/migration-link.js';
import type { ArrivalSpec } from '../../../storage/migration/migrations.js';
import { acceptOffer, type AgreedTransfer } from '../../../storage/migration/negotiation.js';
import { progressOn } from '../../../storage/migration/transfer-progress.js';
import { ConfigChecks } from '../../admission/config-checks.js';
import { requestedProfiles } from '../../core/requested-profiles.js';
import { arrivingSnapshots } from './arriving-snapshots.js';

type Snapshots = readonly Omit<NewInstanceSnapshot, 'instanceId'>[];

/** What the target and the source have agreed on before any data is sent. */
export interface Agreement extends AgreedTransfer {
  readonly snapshots: Snapshots;
  readonly refresh: boolean;
  /** The source runs, so rsync makes a second pass. */
  readonly twice: boolean;
}

/** The steps of an incoming migration that a new instance and a refresh share: validate the offer, negotiate, receive the volume. */
@Injectable()
export class SinkTransfer {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @InstanceVolumeTransfers private readonly transfers: InstanceVolumeTransfers,
  ) {}

  /** @throws Fault if the pool has a volume of this name */
  async requireNoVolume(volume: InstanceVolume): Promise<void> {
    if (await this.transfers.exists(volume))
      throw new Fault('internal', 'Volume already exists on storage but not in database', coded('already-exists'));
  }

  snapshotsIn(offer: MigrationHeader, { pool, type, project }: InstanceVolume): Snapshots {
    return arrivingSnapshots(offer, pool, { type, projectConfig: this.store.readNow((view) => getProject(view, project).config) });
  }

  /** Snapshots are validated like the instance, because they can be restored later. */
  async validate(project: string, instance: Pick<InstanceRecord, 'name' | 'type' | 'profiles'>, snapshots: Snapshots): Promise<void> {
    const profiles = this.store.readNow((view) => requestedProfiles(view, effectiveProject(view, project, 'profiles'), instance.profiles));
    for (const snapshot of snapshots) {
      await this.checks.raw(snapshot, { isArriving: true });
      this.checks.snapshot(instance.type, { own: snapshot, expanded: expand(snapshot, profiles), name: instance.name }, project);
    }
  }

  async agree(
    peer: MigrationLink,
    offer: MigrationHeader,
    volume: InstanceVolume,
    wanted: Pick<Agreement, 'snapshots'> & TransferScope,
    live: Pick<MigrationHeader, 'criu' | 'liveHardware'> = {},
  ): Promise<Agreement> {
    if (offer.isShifted) throw notImplemented('migration of containers whose files have shifted owners');
    const { refresh, snapshots } = wanted;
    const runs = offer.criu === CRIU_NONE;
    const agreed = await acceptOffer(peer, offer, {
      types: await this.transfers.typesFor(volume, wanted),
      snapshots: snapshots.map(({ name }) => name),
      refresh,
      criu: runs ? CRIU_NONE : undefined,
      predump: false,
      ...live,
    });
    return { ...agreed, snapshots, refresh, twice: runs && agreed.type.method === 'rsync' };
  }

  /** Receives the volume and its snapshots. Undoes itself on failure. */
  receive(
    peer: MigrationLink,
    volume: InstanceVolume,
    { type, snapshots, refresh, twice }: Agreement,
    { ownerUid, operation, signal }: { readonly ownerUid: number; readonly operation: Operation; readonly signal: AbortSignal },
  ): Promise<void> {
    const order = { channel: peer.fs, type, snapshots: snapshots.map(({ name }) => name), refresh, twice, signal };
    return this.transfers.receive(volume, { ...order, onProgress: progressOn(operation, volume.name) }, ownerUid);
  }

  /** The source's description of the volume or of one of its snapshots, with only the keys that this pool knows. */
  describe(volume: InstanceVolume, { index }: Agreement, snapshot?: string): DescribedVolume {
    const described = (snapshot === undefined ? undefined : index.snapshots.get(snapshot)) ?? index.volume;
    return { description: described.description, config: this.transfers.known(volume, described.config) };
  }
}

/** The parts of an incoming migration that differ between a new instance and a refresh. */
export type SinkSteps = Pick<ArrivalSpec, 'receive' | 'over' | 'after'>;
