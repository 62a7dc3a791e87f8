/** The kinds of journal records. A record says enough to finish or undo its step without the request that began it. */
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { VolumeContentType } from '@incus/db/repositories/storage/storage-volumes.repository.js';

/** A volume or a bucket. */
export interface Place {
  readonly pool: string;
  readonly project: string;
  readonly name: string;
}

export interface RootVolume extends Place {
  readonly type: 'container' | 'virtual-machine';
}

export interface CustomVolume extends Place {
  readonly contentType: VolumeContentType;
}

/** A restore is committed if the instance's row has this `volatile.uuid.generation`. */
export interface Generation {
  readonly instanceId: number;
  readonly generation: string;
}

/** A refresh of a custom volume is committed if the snapshot of this name no longer has this ID. The ID of a missing snapshot is 0. */
export interface ChangedSnapshot {
  readonly snapshot: string;
  readonly formerId: number;
}

/** A snapshot whose name a refresh gives to a new one. Until the commit it stays in the pool under the name `aside`. */
export interface ReplacedSnapshot {
  readonly id: number;
  readonly aside: string;
}

/** A change that may have reached a bucket gateway. It has no secret key. */
export type GatewayChange =
  | { readonly change: 'creation'; readonly mark: string; readonly driver: string; readonly config: ConfigMap }
  | { readonly change: 'quota'; readonly id: number }
  | { readonly change: 'key'; readonly id: number; readonly key: string; readonly accessKey: string | undefined };

export interface RecordFields {
  /** `instanceId` is known in a deletion, and is not stored. */
  'instance-creation': { readonly volume: RootVolume; readonly instanceId?: number };
  'instance-rename': { readonly volume: RootVolume; readonly newName: string };
  /** The content is replaced, by a snapshot restore, a refresh or a rebuild. */
  'instance-restore': { readonly volume: RootVolume; readonly generation: string };
  /** A restore during which the guest runs on the new content. */
  'instance-update': { readonly volume: RootVolume; readonly generation: string };
  'instance-snapshot': { readonly volume: RootVolume; readonly snapshot: string; readonly replaces?: ReplacedSnapshot };
  'instance-snapshot-rename': { readonly volume: RootVolume; readonly snapshot: string; readonly newName: string };
  /** The guest is frozen for a copy. */
  'instance-freeze': { readonly volume: RootVolume };
  /** One end of a move. The token names the move. */
  'instance-move': { readonly volume: RootVolume; readonly end: 'departure' | 'arrival'; readonly token: string };
  'volume-creation': { readonly volume: CustomVolume };
  /** The name, project or pool changes. */
  'volume-rename': { readonly volume: CustomVolume; readonly to: Place };
  /** Without `decidedBy` the restore counts, if the pool has moved the new content into place. */
  'volume-restore': { readonly volume: CustomVolume; readonly decidedBy?: Generation | ChangedSnapshot };
  'volume-snapshot': { readonly volume: CustomVolume; readonly snapshot: string; readonly replaces?: ReplacedSnapshot };
  'volume-snapshot-rename': { readonly volume: CustomVolume; readonly snapshot: string; readonly newName: string };
  /** The volume has a copy of the daemon's images or exports, and is emptied unless the daemon uses it. */
  'daemon-storage-move': { readonly volume: Place };
  'pool-creation': { readonly name: string; readonly driver: string; readonly config: ConfigMap };
  /** The rows of a pool or network exist, and some members may lack their parts. A pool has no project. */
  'cluster-creation': { readonly object: 'pool' | 'network'; readonly project: string; readonly name: string };
  'bucket-creation': { readonly bucket: Place };
  'gateway-change': { readonly bucket: Place; readonly change: GatewayChange };
}

export type RecordKind = keyof RecordFields;
export type JournalRecord<Kind extends RecordKind = RecordKind> = { [K in Kind]: { readonly kind: K } & RecordFields[K] }[Kind];

/** The object whose lock recovers a record. */
export type Subject = string & { readonly __subject: unique symbol };

const subject = (...parts: readonly (string | number)[]): Subject => parts.join('/') as Subject;

export const instanceSubject = ({ project, name }: Omit<Place, 'pool'>): Subject => subject('instance', project, name);
/** The restores of an instance's dependent volumes. */
export const dependentsSubject = (instanceId: number): Subject => subject('dependents', instanceId);
/** Apart from the instance's other records: the recovery of a move needs a quorum, and may delete the instance. */
export const moveSubject = ({ project, name }: Omit<Place, 'pool'>): Subject => subject('move', project, name);
export const volumeSubject = ({ pool, project, name }: Place): Subject => subject('volume', pool, project, name);
export const bucketSubject = ({ pool, project, name }: Place): Subject => subject('bucket', pool, project, name);

export function subjectsOf(record: JournalRecord): readonly Subject[] {
  switch (record.kind) {
    case 'instance-creation':
    case 'instance-restore':
    case 'instance-update':
    case 'instance-snapshot':
    case 'instance-snapshot-rename':
      return [instanceSubject(record.volume)];
    case 'instance-rename':
      return [instanceSubject(record.volume), instanceSubject({ ...record.volume, name: record.newName })];
    case 'instance-move':
      return [moveSubject(record.volume)];
    case 'volume-creation':
    case 'volume-snapshot':
    case 'volume-snapshot-rename':
      return [volumeSubject(record.volume)];
    case 'volume-rename':
      return [volumeSubject(record.volume), volumeSubject(record.to)];
    case 'volume-restore': {
      const { volume, decidedBy } = record;
      return [
        volumeSubject(volume),
        ...(decidedBy !== undefined && 'instanceId' in decidedBy ? [dependentsSubject(decidedBy.instanceId)] : []),
      ];
    }
    case 'bucket-creation':
    case 'gateway-change':
      return [bucketSubject(record.bucket)];
    // No request has to wait for these.
    case 'instance-freeze':
    case 'daemon-storage-move':
    case 'pool-creation':
    case 'cluster-creation':
      return [];
  }
}

export const placeOf = (record: JournalRecord): Place =>
  'volume' in record ? record.volume : 'bucket' in record ? record.bucket : { pool: record.name, project: '', name: record.name };

const NEW_DATA: readonly RecordKind[] = ['instance-creation', 'instance-snapshot', 'volume-creation', 'volume-snapshot', 'bucket-creation'];

/** Whether its step adds a volume or a snapshot to a pool. The drivers sync restores and renames themselves. */
export const addsData = ({ kind }: JournalRecord): boolean => NEW_DATA.includes(kind);

/** For messages: `restore of "web"`. */
export const describe = (record: JournalRecord): string =>
  `${record.kind.replace(/^(instance|volume)-/, '').replaceAll('-', ' ')} of "${placeOf(record).name}"`;
