import { conflict } from '@incus/base/fault.js';
import { SourceDatabase } from '@incus/db/takeover/source-database.js';
import { clientOf, type DaemonPlace } from './daemon-place.js';

/** How what a server holds is listed, by project and name. */
const CONTENT = [
  "SELECT 'instance ' || p.name || '/' || i.name AS name FROM instances i JOIN projects p ON p.id = i.project_id",
  `SELECT 'snapshot ' || p.name || '/' || i.name || '/' || s.name AS name FROM instances_snapshots s
   JOIN instances i ON i.id = s.instance_id JOIN projects p ON p.id = i.project_id`,
  `SELECT 'volume ' || sp.name || '/' || p.name || '/' || v.name AS name FROM storage_volumes v
   JOIN projects p ON p.id = v.project_id JOIN storage_pools sp ON sp.id = v.storage_pool_id WHERE v.type = 2`,
  "SELECT 'image ' || fingerprint AS name FROM images WHERE cached = 0",
  "SELECT 'storage pool ' || name AS name FROM storage_pools",
];

/** Instances, snapshots, volumes, images and pools of a server. */
export const contentOf = (database: SourceDatabase): string[] =>
  CONTENT.flatMap((sql) => database.all<{ name: string }>(sql).map(({ name }) => name));

/**
 * @param own Undefined: our daemon does not run, and `file` is read.
 * @throws Fault `conflict`: the database of the source no longer matches what is in the pools
 */
export async function refuseLoss(own: DaemonPlace | undefined, file: string, before: readonly string[]): Promise<void> {
  const reply = own && (await clientOf(own).raw<{ readonly text: string }>('GET', '/internal/sql?database=global&schema=0'));
  const database = reply === undefined ? SourceDatabase.fromFile(file) : SourceDatabase.fromDump(reply.envelope.metadata.text);
  const [known, present] = [new Set(before), new Set(contentOf(database))];
  database.close();
  const fresh = [...present].filter((name) => !known.has(name));
  const gone = before.filter((name) => !present.has(name));
  const problems = [
    ...(fresh.length === 0
      ? []
      : [
          `Made since the takeover, and unknown to the source: ${fresh.join(', ')}. Export what you need and delete it, or use --force, which leaves it behind`,
        ]),
    ...(gone.length === 0
      ? []
      : [`Deleted or renamed since the takeover: ${gone.join(', ')}. Rename it back, or use --force and delete it on the source, too`]),
  ];
  if (problems.length > 0) throw conflict(problems.join('. '));
}
