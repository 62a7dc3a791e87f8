import { IS_REMOTE } from '../repositories/storage/storage-volume-rows.js';
import { type Finding, obstacle } from './finding.js';
import type { SourceDatabase } from './source-database.js';
import { USERS_OF_VOLUME } from './source-volumes.js';

const VOLUMES = `storage_volumes v JOIN storage_pools sp ON sp.id = v.storage_pool_id AND ${IS_REMOTE}`;

/** Obstacles in a cluster. Its members are taken over side by side, so each volume in a remote pool must concern only one of them. */
export const remotePoolFindings = (global: SourceDatabase, local: SourceDatabase): Finding[] => [
  ...repeatedRows(global),
  ...shiftedForSeveral(global),
  ...daemonVolumes(global, local),
];

const repeatedRows = (global: SourceDatabase): Finding[] =>
  global
    .all<{ name: string }>(
      `SELECT DISTINCT sp.name FROM ${VOLUMES} WHERE v.type <> 1 GROUP BY sp.id, v.project_id, v.type, v.name HAVING COUNT(*) > 1`,
    )
    .map(({ name }) => obstacle(`storage pool "${name}"`, 'lists its volumes once for each member', 'Upgrade to LXD 5.0 first'));

/** One member would change the owners while a different one has started its instances. */
const shiftedForSeveral = (global: SourceDatabase): Finding[] =>
  global
    .all<{ pool: string; name: string; project: string }>(
      `SELECT sp.name AS pool, v.name, p.name AS project FROM ${VOLUMES} JOIN projects p ON p.id = v.project_id
       JOIN storage_volumes_config c ON c.storage_volume_id = v.id AND c.key = 'volatile.idmap.last' AND c.value LIKE '[{%'
       WHERE (SELECT COUNT(DISTINCT x.node_id) FROM ${USERS_OF_VOLUME}) > 1`,
    )
    .map(({ pool, name, project }) =>
      obstacle(
        `volume "${pool}/${name}" of project "${project}"`,
        'has shifted owners, and instances on several members use it',
        'Detach it on all members but one, and attach it again after the takeover',
      ),
    );

/** Only its own member knows about such a volume. A different one would mount it while the source still has it mounted. */
function daemonVolumes(global: SourceDatabase, local: SourceDatabase): Finding[] {
  const pools = global.all<{ name: string }>(`SELECT name FROM storage_pools sp WHERE ${IS_REMOTE} AND driver <> 'cephfs'`);
  return local
    .all<{ key: string; value: string }>("SELECT key, value FROM config WHERE key LIKE 'storage.%_volume'")
    .filter(({ value }) => pools.some(({ name }) => value.startsWith(`${name}/`)))
    .map(({ key, value }) =>
      obstacle(
        `volume "${value}"`,
        `is this member's "${key}", in a remote pool`,
        'Unset the key, and use a volume in a local pool after the takeover',
      ),
    );
}
