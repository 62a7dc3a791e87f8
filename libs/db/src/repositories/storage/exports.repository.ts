import { conflict, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { quote } from '@incus/api/values/go-text.js';
import { instancesBackups, storageBucketsBackups, storageVolumesBackups } from '../../entities/all.js';
import { AMONG_IDS } from '../core/id-lists.js';
import type { Tx, View } from '../../store/store.js';

/** A backup, whatever it is of. */
export interface BackupRecord {
  readonly id: number;
  /** Key of the instance, volume or bucket. */
  readonly ownerId: number;
  /** Without the owner's name, which the table has in front of it. */
  readonly name: string;
  readonly createdAt: string;
  /** RFC 3339; undefined: never. */
  readonly expiresAt: string | undefined;
  readonly withoutSnapshots: boolean;
  readonly optimizedStorage: boolean;
}

export interface NewBackup extends Omit<BackupRecord, 'id'> {
  /** For a bucket that belongs to no member: the member that has the file. */
  readonly holderId?: number | undefined;
}

interface Row {
  readonly id: number;
  readonly owner_id: number;
  readonly name: string;
  readonly creation_date: string;
  readonly expiry_date: string | null;
  readonly without_snapshots: number;
  readonly optimized_storage: number;
}

interface Columns {
  readonly table: 'instances_backups' | 'storage_volumes_backups' | 'storage_buckets_backups';
  readonly entity: typeof instancesBackups | typeof storageVolumesBackups | typeof storageBucketsBackups;
  readonly owners: 'instances' | 'storage_volumes' | 'storage_buckets';
  readonly ownerId: string;
  /** Undefined: the table has no such column, and none for `optimized_storage`. */
  readonly withoutSnapshots?: string;
  readonly missing: string;
}

const record = (row: Row): BackupRecord => ({
  id: row.id,
  ownerId: row.owner_id,
  name: row.name.slice(row.name.indexOf('/') + 1),
  createdAt: row.creation_date,
  expiresAt: row.expiry_date ?? undefined,
  withoutSnapshots: row.without_snapshots === 1,
  optimizedStorage: row.optimized_storage === 1,
});

/** The backups of one kind of owner: the tables are alike but for the names of two columns. */
export class BackupTable {
  private readonly select: string;
  private readonly inOrder: string;

  constructor(private readonly columns: Columns) {
    const { table, ownerId, withoutSnapshots } = columns;
    const [plain, optimized] = withoutSnapshots === undefined ? [0, 0] : [`b.${withoutSnapshots}`, 'b.optimized_storage'];
    this.select = `SELECT b.id, b.${ownerId} AS owner_id, b.name, b.creation_date, b.expiry_date,
      ${plain} AS without_snapshots, ${optimized} AS optimized_storage FROM ${table} b`;
    this.inOrder = `ORDER BY b.${ownerId}, b.name`;
  }

  list(view: View, ownerId: number): BackupRecord[] {
    return view.all<Row>(`${this.select} WHERE b.${this.columns.ownerId} = ? ${this.inOrder}`, ownerId).map(record);
  }

  /** Of many owners at once, by the owner's key. */
  byOwner(view: View, ownerIds: readonly number[]): ReadonlyMap<number, readonly BackupRecord[]> {
    const found = new Map<number, BackupRecord[]>();
    const rows = view.all<Row>(`${this.select} WHERE b.${this.columns.ownerId} ${AMONG_IDS} ${this.inOrder}`, JSON.stringify(ownerIds));
    for (const backup of rows.map(record)) {
      const known = found.get(backup.ownerId);
      if (known === undefined) found.set(backup.ownerId, [backup]);
      else known.push(backup);
    }
    return found;
  }

  /** Of the owners that a cluster member has. */
  ofMember(view: View, nodeId: number): BackupRecord[] {
    const { owners, ownerId } = this.columns;
    const member = owners === 'storage_buckets' ? 'IFNULL(o.node_id, b.node_id)' : 'o.node_id';
    const rows = view.all<Row>(`${this.select} JOIN ${owners} o ON o.id = b.${ownerId} WHERE ${member} = ? ${this.inOrder}`, nodeId);
    return rows.map(record);
  }

  find(view: View, ownerId: number, name: string): BackupRecord | undefined {
    return this.list(view, ownerId).find((backup) => backup.name === name);
  }

  /** @throws Fault `not-found` */
  get(view: View, ownerId: number, name: string): BackupRecord {
    const backup = this.find(view, ownerId, name);
    if (backup === undefined) throw this.missing();
    return backup;
  }

  missing(): Error {
    return notFound(this.columns.missing, coded('missing backup'));
  }

  /** @returns The new key. @throws Fault `conflict` when the name is taken. */
  async insert(tx: Tx, ownerName: string, backup: NewBackup): Promise<number> {
    const { table, entity, ownerId, withoutSnapshots } = this.columns;
    const name = `${ownerName}/${backup.name}`;
    if (this.find(tx, backup.ownerId, backup.name) !== undefined)
      throw conflict(`Backup ${quote(name)} already exists`, coded('name-taken'));
    const id = tx.nextId(table);
    await tx.manager.insert(entity, {
      id,
      [ownerId]: backup.ownerId,
      name,
      creation_date: backup.createdAt,
      expiry_date: backup.expiresAt ?? null,
      ...(withoutSnapshots === undefined
        ? { node_id: backup.holderId ?? null }
        : { [withoutSnapshots]: Number(backup.withoutSnapshots), optimized_storage: Number(backup.optimizedStorage) }),
    });
    return id;
  }

  /** A file of an earlier release has no size until {@link setSize}. */
  lacksSize(view: View, id: number): boolean {
    return view.get(`SELECT 1 FROM ${this.columns.table} WHERE id = ? AND size IS NULL`, id) !== undefined;
  }

  setSize(tx: Tx, id: number, bytes: number): void {
    tx.run(`UPDATE ${this.columns.table} SET size = ? WHERE id = ?`, bytes, id);
  }

  /** The bytes of the files of one owner, or of all owners in one project. */
  bytesOf(view: View, column: 'id' | 'project_id', id: number): number {
    const { table, owners, ownerId } = this.columns;
    const sql = `SELECT SUM(b.size) AS bytes FROM ${table} b JOIN ${owners} o ON o.id = b.${ownerId} WHERE o.${column} = ?`;
    return view.get<{ bytes: number | null }>(sql, id)?.bytes ?? 0;
  }

  async rename(tx: Tx, id: number, ownerName: string, name: string): Promise<void> {
    await tx.manager.update(this.columns.entity, { id }, { name: `${ownerName}/${name}` });
  }

  /** The owner has another name. */
  async followOwner(tx: Tx, ownerId: number, ownerName: string): Promise<void> {
    for (const { id, name } of this.list(tx, ownerId)) await this.rename(tx, id, ownerName, name);
  }

  async delete(tx: Tx, id: number): Promise<void> {
    await tx.manager.delete(this.columns.entity, { id });
  }
}

export const instanceBackups = new BackupTable({
  table: 'instances_backups',
  entity: instancesBackups,
  owners: 'instances',
  ownerId: 'instance_id',
  withoutSnapshots: 'container_only',
  missing: 'Instance backup not found',
});

export const volumeBackups = new BackupTable({
  table: 'storage_volumes_backups',
  entity: storageVolumesBackups,
  owners: 'storage_volumes',
  ownerId: 'storage_volume_id',
  withoutSnapshots: 'volume_only',
  missing: 'Storage volume backup not found',
});

export const bucketBackups = new BackupTable({
  table: 'storage_buckets_backups',
  entity: storageBucketsBackups,
  owners: 'storage_buckets',
  ownerId: 'storage_bucket_id',
  missing: 'Storage bucket backup not found',
});

export const exportBytesOf = (view: View, projectId: number): number =>
  [instanceBackups, volumeBackups, bucketBackups].reduce((sum, table) => sum + table.bytesOf(view, 'project_id', projectId), 0);

/** The member that has the file of a backup, if the bucket belongs to no member. */
export function holderOfBucketBackup(view: View, bucket: { readonly id: number; readonly name: string }, name: string): number | undefined {
  const sql = 'SELECT node_id AS id FROM storage_buckets_backups WHERE storage_bucket_id = ? AND name = ?';
  return view.get<{ id: number | null }>(sql, bucket.id, `${bucket.name}/${name}`)?.id ?? undefined;
}

/** The backups of all instances and volumes. */
export function storedBackups(view: View): { readonly count: number; readonly newestAt: string | undefined } {
  const row = view.get<{ count: number; newest: string | null }>(
    `SELECT COUNT(*) AS count, MAX(creation_date) AS newest
     FROM (SELECT creation_date FROM instances_backups UNION ALL SELECT creation_date FROM storage_volumes_backups)`,
  );
  return { count: row?.count ?? 0, newestAt: row?.newest ?? undefined };
}
