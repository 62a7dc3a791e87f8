import type { Connection } from '../../sqlite/connection.js';
import { type Finding, obstacle } from '../finding.js';
import type { SourceDatabase } from '../source-database.js';
import type { SourceFacts } from '../source-facts.js';

/** The schema of Incus 7.0, for a source that is stopped and so has no version. */
const SCHEMA_OF_7 = 77;

export const minioObstacle = (bucket: string): Finding =>
  obstacle(
    `storage bucket "${bucket}"`,
    "is in MinIO's format",
    'Export it and delete it on the source, and import it afterwards. Or let Incus 7.0 convert it: list its objects there once',
  );

/** LXD, and Incus before 7.0, keep the objects of local buckets in MinIO. */
export function adjustBuckets(taken: Connection, source: SourceDatabase, { kind, version }: SourceFacts): Finding[] {
  // Incus copies these from the pool's presets, although buckets have no snapshots.
  taken.run("DELETE FROM storage_buckets_config WHERE key LIKE 'snapshots.%'");
  // Incus does not record which member has the backup of a remote bucket.
  taken.run(`UPDATE storage_buckets_backups SET node_id = (SELECT id FROM nodes) WHERE (SELECT COUNT(*) FROM nodes) = 1
    AND storage_bucket_id IN (SELECT id FROM storage_buckets WHERE node_id IS NULL)`);
  const local = taken.all<{ name: string }>('SELECT DISTINCT name FROM storage_buckets WHERE node_id IS NOT NULL ORDER BY name');
  if (local.length === 0) return [];
  const schema = source.all<{ version: number }>('SELECT MAX(version) AS version FROM schema')[0]?.version ?? 0;
  const hasMinio = kind === 'lxd' || (version === '' ? schema < SCHEMA_OF_7 : Number.parseInt(version, 10) < 7);
  return hasMinio ? local.map(({ name }) => minioObstacle(name)) : [];
}
