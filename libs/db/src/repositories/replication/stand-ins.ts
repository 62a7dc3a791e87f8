/** Until a new carrier has sent a volume, the trees of the former carrier stand in. See `docs/decisions/0101-workloads-move-whole.md`. */
import type { Tx, View } from '../../store/store.types.js';
import { holdersOf } from '../admission/disk-volumes.js';
import { findVolumeById } from '../storage/storage-volumes.repository.js';
import {
  type CopiedVolume,
  findReplica,
  isRemnant,
  passableVolumes,
  type ReplicaRecord,
  replicasOf,
  replicasOn,
  replicasThatMayHold,
  changingReplicasOn,
  ownerlessCopiesOn,
} from './replicas.repository.js';
import { findSharedVolume } from './shared-volumes.js';

export interface StandIn {
  /** The row that lacks the volume. */
  readonly replicaId: number;
  readonly volume: CopiedVolume;
  readonly takenAt: string;
}

const isSame = (a: CopiedVolume, b: CopiedVolume): boolean => a.id === b.id && a.pool === b.pool;

export const hasVolume = ({ volumes }: ReplicaRecord, volume: CopiedVolume): boolean => volumes.some((one) => isSame(one, volume));

export const usesStandIn = ({ volumes }: ReplicaRecord): boolean => volumes.some(({ from }) => from !== undefined);

const offeredBy = (row: ReplicaRecord): CopiedVolume[] =>
  passableVolumes(row).map((volume) => ({ ...volume, from: { key: row.key, mark: row.mark } }));

/** For each of these volumes that a replica lacks, the newest state that its member has in a different row. */
export function findStandIns(view: View, replica: ReplicaRecord, volumes: readonly CopiedVolume[]): StandIn[] {
  const lacking = volumes.filter((volume) => !hasVolume(replica, volume));
  if (replica.state !== 'copy' || replica.takenAt === undefined || lacking.length === 0) return [];
  const offers = replicasOn(view, replica.nodeId)
    .flatMap((row) => offeredBy(row).map((volume) => ({ replicaId: replica.id, volume, takenAt: row.takenAt ?? row.since })))
    .sort((a, b) => Date.parse(b.takenAt) - Date.parse(a.takenAt));
  return lacking.flatMap((volume) => offers.find((offer) => isSame(offer.volume, volume)) ?? []);
}

/**
 * A promotion uses up the trees, so no other row of the member may offer these volumes. The serials stay, because the same transaction
 * may go on to promote those rows.
 */
export function withdrawOffers(tx: Tx, nodeId: number, promoted: readonly CopiedVolume[]): void {
  for (const volume of promoted.filter(({ type }) => type === 'custom')) {
    for (const row of replicasThatMayHold(tx, nodeId, volume.id)) {
      const gone = passableVolumes(row).filter((one) => isSame(one, volume));
      const rest = row.volumes.filter((one) => !gone.includes(one));
      if (gone.length > 0) tx.run('UPDATE replicas SET volumes = ? WHERE id = ?', JSON.stringify(rest), row.id);
    }
  }
}

/** The volumes whose trees have the key of this row, and are needed by a remnant or a promotion. */
export const pinnedVolumes = (view: View, { nodeId, key }: ReplicaRecord): CopiedVolume[] =>
  [...changingReplicasOn(view, nodeId), ...ownerlessCopiesOn(view, nodeId)]
    .flatMap((row) => (isRemnant(row) ? offeredBy(row) : row.volumes))
    .filter(({ from }) => from?.key === key);

/**
 * Whether a user of one of its volumes has a replica on that member, and the carrier has not sent the volume there. A carrier without a
 * row there never will, so its replica on any member counts.
 */
export const isRemnantNeeded = (view: View, { nodeId, volumes }: ReplicaRecord): boolean =>
  volumes.some((kept) => {
    const volume = findVolumeById(view, kept.id);
    if (volume?.pool !== kept.pool || volume.nodeId === nodeId) return false;
    const rows = holdersOf(view, volume).flatMap(({ id = 0 }) => findReplica(view, id, nodeId) ?? []);
    const carrierId = findSharedVolume(view, volume)?.carrierId ?? rows[0]?.instanceId;
    const carried = replicasOf(view, carrierId ?? 0);
    const successor =
      carried.find((row) => row.nodeId === nodeId) ?? carried.find((row) => row.takenAt !== undefined && hasVolume(row, kept));
    return rows.length > 0 && (successor === undefined || !hasVolume(successor, kept));
  });
