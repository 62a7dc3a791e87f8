/** `limits.database`: what the rows of a project may take of the database that every member keeps. */
import { invalid } from '@incus/base/fault.js';
import { isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import { quote } from '@incus/api/values/go-text.js';
import { formatByteSizeIec, parseByteSize } from '@incus/api/values/units.js';
import type { CapturedChange } from '../../store/capture.js';
import type { AnnouncedEvent, OutcomeCheck, View } from '../../store/store.types.js';
import { findProject, type ProjectRecord } from '../projects/projects.repository.js';

const KIB = 1024;
/** For a restricted project without the key. */
const DEFAULT_BYTES = { base: 8192 * KIB, perInstance: 512 * KIB };
/** Scheduled snapshots, and small edits such as the removal of a protection, work up to this multiple of the limit. */
const TOLERATED = { factor: 4, editBytes: 256 };
/** For the numbers in a row, and its entries in indexes. */
const ROW_BYTES = 32;
/** A member measures a project again after it has added so much. */
const UNMEASURED_BYTES_MAX = 128 * KIB;

/** Undefined: no limit. */
export function databaseLimitOf(view: View, { id, config }: Pick<ProjectRecord, 'id' | 'config'>): number | undefined {
  if (config['limits.database']) return parseByteSize(config['limits.database']);
  if (!isRestrictedProject(config)) return undefined;
  const instances = view.get<{ count: number }>('SELECT count(*) AS count FROM instances WHERE project_id = ?', id)?.count ?? 0;
  return DEFAULT_BYTES.base + instances * DEFAULT_BYTES.perInstance;
}

const CHILDREN = `SELECT t.name AS child, k."from" AS column, k."table" AS parent,
    (SELECT group_concat('ifnull(octet_length("' || c.name || '"), 0)', ' + ') FROM pragma_table_info(t.name) c) AS bytes
  FROM sqlite_schema t, pragma_foreign_key_list(t.name) k
  WHERE t.type = 'table' AND k.on_delete = 'CASCADE' AND ifnull(k."to", 'id') = 'id' ORDER BY t.name, k.id`;

/** A project's rows are those that the schema deletes with it, so a new table counts without a change here. */
export function databaseBytesOf(view: View, projectId: number): number {
  const links = view.all<{ child: string; column: string; parent: string; bytes: string }>(CHILDREN);
  const conditions = new Map([['projects', 'id = (SELECT id FROM own)']]);
  const sums: string[] = [];
  for (const [table, condition] of conditions)
    for (const { child, column, bytes } of links.filter(({ parent }) => parent === table)) {
      if (conditions.has(child)) continue;
      conditions.set(child, `"${column}" IN (SELECT id FROM "${table}" WHERE ${condition})`);
      sums.push(`(SELECT total(${ROW_BYTES} + ${bytes}) FROM "${child}" WHERE ${conditions.get(child)})`);
    }
  return view.get<{ bytes: number }>(`WITH own AS (SELECT ? AS id) SELECT ${sums.join(' + ')} AS bytes`, projectId)?.bytes ?? 0;
}

const bytesOf = (row: CapturedChange['after']): number =>
  row === undefined ? 0 : Object.values(row).reduce<number>((sum, cell) => sum + String(cell ?? '').length, ROW_BYTES);

/** Failovers, evacuations and the rescue of a lost member's snapshots must work for a project that is over its limit. */
const isRelocation = ({ table, before, after }: CapturedChange): boolean =>
  table === 'replicas' || (table === 'instances' && before !== undefined && after !== undefined && before['node_id'] !== after['node_id']);

const changesProject = ({ before, after }: CapturedChange): boolean =>
  before !== undefined && after !== undefined && before['project_id'] !== after['project_id'];

const OF_A_PROJECT = /^(instance|profile|image|network(?!-integration)|storage-(volume|bucket))(-.+)?-(created|updated)$/;

/** Starts, stops and deletions are never refused, nor what the daemon writes about an object by itself. */
const mayGrow = ({ check, lifecycle: { action } }: AnnouncedEvent): boolean =>
  OF_A_PROJECT.test(action) && (check !== undefined || action.endsWith('-created'));

/** @returns Infinity if the rows were not added by this transaction. A network has them before its event. */
function growthOf(changes: readonly CapturedChange[], actions: readonly string[]): number {
  if (changes.some(changesProject) || actions.includes('network-created')) return Infinity;
  return changes.some(isRelocation) ? 0 : changes.reduce((sum, { before, after }) => sum + bytesOf(after) - bytesOf(before), 0);
}

/** Refuses a transaction that adds rows to a project beyond its limit. Each member may pass that by 128 KiB. */
export function limitProjectRows(): OutcomeCheck {
  const allowances = new Map<number, { readonly limit: number; readonly bytes: number }>();
  return (view, changes, announced) => {
    const events = announced.filter(mayGrow);
    const actions = events.map(({ lifecycle }) => lifecycle.action);
    for (const name of new Set(events.map(({ project }) => project))) {
      const project = findProject(view, name);
      const limit = project && databaseLimitOf(view, project);
      const growth = limit === undefined ? 0 : growthOf(changes, actions);
      if (project === undefined || limit === undefined || growth <= 0) continue;
      const known = allowances.get(project.id);
      if (known !== undefined && limit >= known.limit && growth <= known.bytes) {
        allowances.set(project.id, { ...known, bytes: known.bytes - growth });
        continue;
      }
      const used = databaseBytesOf(view, project.id);
      allowances.set(project.id, { limit, bytes: Math.min(limit - used, UNMEASURED_BYTES_MAX) });
      const isSmallEdit = growth <= TOLERATED.editBytes && actions.every((action) => action.endsWith('-updated'));
      const isTolerated = isSmallEdit || events.every(({ check }) => check === undefined);
      if (used > limit * (isTolerated ? TOLERATED.factor : 1))
        throw invalid(
          `Project ${quote(name)} would take ${formatByteSizeIec(used, 1)} of the database, and its limit is ${formatByteSizeIec(limit, 1)}. Delete snapshots or large configuration, or raise "limits.database"`,
        );
    }
  };
}
