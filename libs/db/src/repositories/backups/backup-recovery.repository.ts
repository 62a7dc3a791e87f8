/** What lost servers had, from the restore of their database until the end of the recovery. */
import type { RecoveredSettings } from '@incus/api/storage/backup-recovery.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Tx, View } from '../../store/store.js';
import type { GroupRole } from '../access/auth-groups.repository.js';
import type { NodeContent } from '../cluster/nodes.repository.js';
import { hasBucketTables } from '../storage/storage-bucket-rows.js';

export interface Recovery {
  readonly kind: 'recovery';
  /** The moment that the restored database shows. */
  readonly backedUpAt: string;
  readonly beganAt: string;
  /** Later backups are not restored. */
  readonly until?: string | undefined;
  /** Lines for the operator about what no backup has. */
  readonly notices: readonly string[];
}

export interface LostMember {
  readonly kind: 'member';
  /** Empty for a standalone server. */
  readonly name: string;
  readonly address: string;
  readonly settings: NodeContent;
  /** Its network forwards, as `StoredObject`s. */
  readonly forwards: readonly unknown[];
  /** Of its local database. */
  readonly config: ConfigMap;
  /** Those that held the daemon's images and tarballs. */
  readonly volumes: readonly { readonly pool: string; readonly name: string; readonly config: ConfigMap }[];
  /** The member that gets its instances and volumes, if it does not come back. */
  readonly heir?: string;
}

export interface LostObject {
  readonly kind: 'instance' | 'custom' | 'bucket';
  readonly project: string;
  readonly pool: string;
  readonly name: string;
  /** Empty on a standalone server, and for a volume or bucket that all members share. */
  readonly member: string;
  readonly createdAt: string;
  /** As in `SeriesHolder`. Version 0.2.0 did not record them. */
  readonly series?: string | null;
  readonly lastBackups?: readonly string[];
  readonly settings: RecoveredSettings;
  readonly grants: readonly GroupRole[];
  /** Of an instance that was running. */
  readonly start?: { readonly priority: number; readonly delaySeconds: number };
}

export type RecoveryContent = Recovery | LostMember | LostObject;
export type RecoveryState = 'pending' | 'restored' | 'done';
export type Item<Content extends RecoveryContent = RecoveryContent> = Content & { readonly id: number; readonly state: RecoveryState };

interface Row {
  readonly id: number;
  readonly state: RecoveryState;
  readonly content: string;
}

export const isLostObject = (one: Item): one is Item<LostObject> => one.kind !== 'recovery' && one.kind !== 'member';

const item = ({ id, state, content }: Row): Item => ({ ...(JSON.parse(content) as RecoveryContent), id, state });

export const isRecovering = (view: View): boolean => view.get('SELECT 1 FROM backup_recovery LIMIT 1') !== undefined;

export const listRecoveryItems = (view: View): Item[] => view.all<Row>('SELECT * FROM backup_recovery ORDER BY id').map(item);

export function findRecoveryItem(view: View, id: number): Item | undefined {
  const row = view.get<Row>('SELECT * FROM backup_recovery WHERE id = ?', id);
  return row === undefined ? undefined : item(row);
}

export const insertRecoveryItem = (tx: Pick<Tx, 'run'>, content: RecoveryContent): void =>
  void tx.run("INSERT INTO backup_recovery (kind, state, content) VALUES (?, 'pending', ?)", content.kind, JSON.stringify(content));

export const updateRecoveryItem = (tx: Tx, { id, state, ...content }: Item): void =>
  void tx.run('UPDATE backup_recovery SET state = ?, content = ? WHERE id = ?', state, JSON.stringify(content), id);

/** Deletes as many rows as fit into one transaction, the first one first. @returns Whether there were any. */
export function deleteSomeRecoveryItems(tx: Tx): boolean {
  const rows = tx.all<{ id: number }>('SELECT id FROM backup_recovery ORDER BY id LIMIT 50');
  for (const { id } of rows) tx.run('DELETE FROM backup_recovery WHERE id = ?', id);
  return rows.length > 0;
}

/** Instances and custom volumes that have snapshots or tarballs (`incus export`), as `project/name` or `project/pool/name`. */
export const ownersOfSnapshots = (view: View): string[] =>
  view
    .all<{ name: string }>(
      `SELECT p.name || '/' || i.name AS name FROM instances i JOIN projects p ON p.id = i.project_id
         WHERE i.id IN (SELECT instance_id FROM instances_snapshots UNION SELECT instance_id FROM instances_backups)
       UNION SELECT p.name || '/' || s.name || '/' || v.name FROM storage_volumes v JOIN projects p ON p.id = v.project_id
         JOIN storage_pools s ON s.id = v.storage_pool_id WHERE v.type = 2
         AND v.id IN (SELECT storage_volume_id FROM storage_volumes_snapshots UNION SELECT storage_volume_id FROM storage_volumes_backups)
       ORDER BY 1`,
    )
    .map(({ name }) => name);

/** What the recovery of lost servers would discard, as plural nouns. */
export const ownContent = (view: View): string[] =>
  Object.entries({
    instances: 'instances',
    volumes: 'storage_volumes',
    ...(hasBucketTables(view) ? { buckets: 'storage_buckets' } : {}),
    images: 'images',
    networks: 'networks',
    projects: "projects WHERE name <> 'default'",
    profiles: "profiles WHERE name <> 'default'",
  }).flatMap(([noun, rows]) => (view.get(`SELECT 1 FROM ${rows} LIMIT 1`) === undefined ? [] : [noun]));
