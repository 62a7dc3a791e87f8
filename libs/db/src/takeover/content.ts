import { conflict } from '@incus/base/fault.js';
import { Connection } from '../sqlite/connection.js';
import { hasBucketTables } from '../repositories/storage/storage-bucket-rows.js';

/** A database of the source, or ours: both name their tables alike. */
interface Readable {
  all<R>(sql: string): R[];
}

const INSTANCE = "'instance ' || p.name || '/' || i.name";
const VOLUME = "'volume ' || sp.name || '/' || p.name || '/' || v.name";
const VOLUMES = 'storage_volumes v JOIN projects p ON p.id = v.project_id JOIN storage_pools sp ON sp.id = v.storage_pool_id';

/** Queries that list a server's objects by project and name. */
const CONTENT = [
  `SELECT ${INSTANCE} AS name FROM instances i JOIN projects p ON p.id = i.project_id`,
  `SELECT 'snapshot ' || p.name || '/' || i.name || '/' || s.name AS name FROM instances_snapshots s
   JOIN instances i ON i.id = s.instance_id JOIN projects p ON p.id = i.project_id`,
  `SELECT ${VOLUME} AS name FROM ${VOLUMES} WHERE v.type = 2`,
  `SELECT 'snapshot of ' || ${VOLUME} || '/' || s.name AS name FROM ${VOLUMES}
   JOIN storage_volumes_snapshots s ON s.storage_volume_id = v.id WHERE v.type = 2`,
  "SELECT 'image ' || fingerprint AS name FROM images WHERE cached = 0",
  "SELECT 'storage pool ' || name AS name FROM storage_pools",
];

const BUCKETS = `SELECT 'bucket ' || sp.name || '/' || p.name || '/' || b.name AS name, sp.name AS pool, b.node_id AS nodeId
  FROM storage_buckets b JOIN projects p ON p.id = b.project_id JOIN storage_pools sp ON sp.id = b.storage_pool_id`;

/** Members may have custom volumes of the same name, each with its own snapshots. */
const PLACES = `SELECT ${INSTANCE} AS name, sp.name AS pool, i.node_id AS nodeId FROM ${VOLUMES}
    JOIN instances i ON i.name = v.name AND i.project_id = v.project_id WHERE v.type IN (0, 3)
  UNION SELECT ${VOLUME}, sp.name, v.node_id FROM ${VOLUMES} WHERE v.type = 2
  UNION SELECT 'snapshot of ' || ${VOLUME} || '/' || s.name, sp.name, v.node_id FROM ${VOLUMES}
    JOIN storage_volumes_snapshots s ON s.storage_volume_id = v.id WHERE v.type = 2`;

/** Where the files of an instance, a bucket, a custom volume or its snapshot are. */
export interface Place {
  /** As in {@link contentOf}. */
  readonly name: string;
  readonly pool: string;
  /** The member's id, which a rename does not change. */
  readonly nodeId: number | null;
}

/** Instances, snapshots, volumes, images, pools and buckets of a server. */
export const contentOf = (database: Readable): string[] =>
  [...CONTENT, ...(hasBucketTables(database) ? [BUCKETS] : [])].flatMap((sql) =>
    database.all<{ name: string }>(sql).map(({ name }) => name),
  );

export const placesOf = (database: Readable): Place[] => database.all(hasBucketTables(database) ? `${PLACES} UNION ${BUCKETS}` : PLACES);

/** The source's objects at the takeover. */
interface Inventory {
  readonly content: readonly string[];
  readonly places?: readonly Place[];
}

/**
 * @param file This member's replica, which needs no quorum. The daemon may run.
 * @throws Fault `conflict`: the database of the source no longer matches what is in the pools
 */
export function refuseLoss(file: string, before: Inventory): void {
  const database = Connection.open(file, { readonly: true });
  try {
    // All queries see one state.
    database.exec('BEGIN');
    const problems = lossesIn(database, before);
    if (problems.length > 0) throw conflict(problems.join('. '));
  } finally {
    database.close();
  }
}

/** @returns A sentence for each kind of difference, with what to do. */
export function lossesIn(database: Readable, { content, places }: Inventory): string[] {
  const [known, present] = [new Set(content), new Set(contentOf(database))];
  const say = (what: string, names: readonly string[], advice: string): string[] =>
    names.length === 0 ? [] : [`${what}: ${names.join(', ')}. ${advice}`];
  const fresh = [...present].filter((name) => !known.has(name));
  const gone = [...known].filter((name) => !present.has(name));
  return [
    ...say(
      'Made since the takeover, and unknown to the source',
      fresh,
      'Export what you need and delete it, or use --force, which leaves it behind',
    ),
    ...say('Deleted or renamed since the takeover', gone, 'Rename it back, or use --force and delete it on the source, too'),
    ...say(
      'In a different place than the source expects',
      movesIn(database, places ?? []),
      'Move it back, or use --force, which leaves it behind',
    ),
  ];
}

function movesIn(database: Readable, before: readonly Place[]): string[] {
  const members = new Map(database.all<{ id: number; name: string }>('SELECT id, name FROM nodes').map(({ id, name }) => [id, name]));
  const isClustered = members.size > 1 || before.some(({ nodeId }) => nodeId !== null && !members.has(nodeId));
  const inWords = ({ pool, nodeId }: Place): string =>
    `pool "${pool}"${isClustered && nodeId !== null ? ` of member "${members.get(nodeId) ?? `#${nodeId}`}"` : ''}`;
  const byName = (places: readonly Place[]): ReadonlyMap<string, string> => {
    const found = new Map<string, string[]>();
    for (const place of places) found.set(place.name, [...(found.get(place.name) ?? []), inWords(place)]);
    return new Map([...found].map(([name, all]) => [name, all.toSorted().join(' and ')]));
  };
  const now = byName(placesOf(database));
  // In a remote pool the source names no member, and finds the volume whichever member holds it now.
  return [...byName(before.filter(({ nodeId }) => nodeId !== null))].flatMap(([name, was]) =>
    (now.get(name) ?? was) === was ? [] : [`${name} (was in ${was}, is in ${now.get(name)})`],
  );
}
