/**
 * How records are stored. Every release has used these rows, so a member recovers what an older one left, and can be downgraded with
 * unfinished changes. A new kind needs the version gate.
 */
import type { JournalRow } from '@incus/db/local/journal-table.js';
import { isVolumeContentType } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type {
  ChangedSnapshot,
  CustomVolume,
  GatewayChange,
  Generation,
  JournalRecord,
  Place,
  ReplacedSnapshot,
  RootVolume,
} from './records.js';

/** In the column `snapshot` of a restore. */
const UPDATE = 'trial';

const row = ({ pool, project, name }: Place, type: string, kind: string, value = '', snapshot = ''): JournalRow => ({
  ...{ pool, project, name },
  ...{ type, kind, snapshot, value },
});

export function rowOf(record: JournalRecord): JournalRow {
  switch (record.kind) {
    case 'instance-creation':
      return row(record.volume, record.volume.type, 'presence');
    case 'instance-rename':
      return row(record.volume, record.volume.type, 'rename', record.newName);
    case 'instance-restore':
      return row(record.volume, record.volume.type, 'restore', record.generation);
    case 'instance-update':
      return row(record.volume, record.volume.type, 'restore', record.generation, UPDATE);
    case 'instance-snapshot':
      return row(record.volume, record.volume.type, 'presence', record.replaces && JSON.stringify(record.replaces), record.snapshot);
    case 'instance-snapshot-rename':
      return row(record.volume, record.volume.type, 'rename', record.newName, record.snapshot);
    case 'instance-freeze':
      return row(record.volume, record.volume.type, 'freeze');
    case 'instance-move':
      return row(record.volume, record.volume.type, record.end, record.token);
    case 'volume-creation':
      return row(record.volume, 'custom', 'presence', record.volume.contentType);
    case 'volume-rename': {
      const { pool, project, name } = record.to;
      return row(record.volume, 'custom', 'rename', JSON.stringify({ pool, project, name, contentType: record.volume.contentType }));
    }
    case 'volume-restore':
      return row(record.volume, 'custom', 'restore', record.decidedBy && JSON.stringify(record.decidedBy));
    case 'volume-snapshot':
      return row(record.volume, 'custom', 'presence', record.replaces && JSON.stringify(record.replaces), record.snapshot);
    case 'volume-snapshot-rename':
      return row(record.volume, 'custom', 'rename', record.newName, record.snapshot);
    case 'daemon-storage-move':
      return row(record.volume, 'custom', 'clear');
    case 'pool-creation': {
      const { name, driver, config } = record;
      return row({ pool: name, project: '', name: '' }, 'pool', 'presence', JSON.stringify({ driver, config }));
    }
    case 'cluster-creation':
      return row({ ...record, pool: '' }, `cluster-${record.object}`, 'presence');
    case 'bucket-creation':
      return row(record.bucket, 'bucket', 'presence');
    case 'gateway-change':
      return row(record.bucket, 'gateway-bucket', 'presence', JSON.stringify(record.change));
  }
}

/** @returns Undefined for a row that no release has written. */
export function recordOf(stored: JournalRow): JournalRecord | undefined {
  const { pool, project, name, type, value } = stored;
  const place = { pool, project, name };
  if (type === 'container' || type === 'virtual-machine') return instanceRecordOf(stored, { ...place, type });
  if (type === 'custom') return volumeRecordOf(stored, place);
  if (type === 'bucket') return { kind: 'bucket-creation', bucket: place };
  if (type === 'gateway-bucket') return { kind: 'gateway-change', bucket: place, change: JSON.parse(value) as GatewayChange };
  if (type === 'cluster-pool' || type === 'cluster-network')
    return { kind: 'cluster-creation', object: type === 'cluster-pool' ? 'pool' : 'network', project, name };
  if (type === 'pool') return { ...(JSON.parse(value) as JournalRecord<'pool-creation'>), kind: 'pool-creation', name: pool };
  return undefined;
}

/** Releases up to 0.2.0 ignore this value, and leave the replaced snapshot in the pool. */
const replacedIn = (value: string): { readonly replaces?: ReplacedSnapshot } =>
  value === '' ? {} : { replaces: JSON.parse(value) as ReplacedSnapshot };

function instanceRecordOf({ kind, snapshot, value }: JournalRow, volume: RootVolume): JournalRecord | undefined {
  if (kind === 'departure' || kind === 'arrival') return { kind: 'instance-move', volume, end: kind, token: value };
  if (kind === 'freeze') return { kind: 'instance-freeze', volume };
  if (kind === 'restore') return { kind: snapshot === UPDATE ? 'instance-update' : 'instance-restore', volume, generation: value };
  if (kind === 'presence')
    return snapshot === '' ? { kind: 'instance-creation', volume } : { kind: 'instance-snapshot', volume, snapshot, ...replacedIn(value) };
  if (kind !== 'rename') return undefined;
  return snapshot === ''
    ? { kind: 'instance-rename', volume, newName: value }
    : { kind: 'instance-snapshot-rename', volume, snapshot, newName: value };
}

/** Only the rows of creations and renames have the content type. The recovery of the others reads it from the volume's row. */
function volumeRecordOf({ kind, snapshot, value }: JournalRow, place: Place): JournalRecord | undefined {
  const volume: CustomVolume = { ...place, contentType: 'filesystem' };
  if (kind === 'clear') return { kind: 'daemon-storage-move', volume: place };
  if (kind === 'restore')
    return { kind: 'volume-restore', volume, ...(value === '' ? {} : { decidedBy: JSON.parse(value) as Generation | ChangedSnapshot }) };
  if (kind === 'presence' && snapshot !== '') return { kind: 'volume-snapshot', volume, snapshot, ...replacedIn(value) };
  if (kind === 'presence')
    return { kind: 'volume-creation', volume: isVolumeContentType(value) ? { ...place, contentType: value } : volume };
  if (kind !== 'rename') return undefined;
  if (snapshot !== '') return { kind: 'volume-snapshot-rename', volume, snapshot, newName: value };
  const { contentType, ...to } = JSON.parse(value) as CustomVolume;
  return { kind: 'volume-rename', volume: { ...place, contentType }, to };
}
