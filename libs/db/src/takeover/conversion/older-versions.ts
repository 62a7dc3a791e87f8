import type { Connection } from '../../sqlite/connection.js';
import type { SourceDatabase } from '../source-database.js';

/** Adds the rows and values that LXD would have added in its own upgrades. */
export function upgradeRows(taken: Connection, source: SourceDatabase): void {
  if (!source.has('cluster_groups'))
    taken.exec('DELETE FROM nodes_cluster_groups; INSERT INTO nodes_cluster_groups (node_id, group_id) SELECT id, 1 FROM nodes');
  // Volumes of virtual machines and of their images are disks.
  taken.run(
    'UPDATE storage_volumes SET content_type = 1 WHERE type = 3 OR (type = 1 AND name IN (SELECT fingerprint FROM images WHERE type = 1))',
  );
  // Zones followed the feature for networks before they had their own.
  taken.run(`INSERT OR IGNORE INTO projects_config (project_id, key, value)
    SELECT DISTINCT project_id, 'features.networks.zones', 'true' FROM networks_zones`);
  // Its default has a different name than ours.
  taken.run(`INSERT INTO storage_pools_config (storage_pool_id, node_id, key, value)
    SELECT p.id, n.id, 'lvm.thinpool_name', 'LXDThinPool' FROM storage_pools p, nodes n WHERE p.driver = 'lvm' AND NOT EXISTS (
      SELECT 1 FROM storage_pools_config c WHERE c.storage_pool_id = p.id AND COALESCE(c.node_id, n.id) = n.id
      AND (c.key = 'lvm.thinpool_name' OR (c.key = 'lvm.use_thinpool' AND lower(c.value) IN ('false', '0', 'no', 'off'))))`);
}
