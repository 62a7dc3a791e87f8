import { TAGS_KEY } from '@incus/api/instances/annotations.js';
import { LIFETIME_KEYS } from '@incus/api/instances/lifetime.js';
import type { View } from '../../store/store.js';
import { AMONG_IDS } from '../core/id-lists.js';
import { type InstanceTypeName, instanceTypeOf } from './instances.repository.js';

/** An instance without its configuration, devices and profiles. */
export interface InstanceSummaryRecord {
  readonly id: number;
  readonly nodeId: number;
  readonly project: string;
  readonly name: string;
  readonly type: InstanceTypeName;
  readonly location: string;
  readonly description: string;
  /** `image.description`, or else `image.os` and `image.release`. */
  readonly image: string;
  readonly ephemeral: boolean;
  readonly createdAt: string;
  readonly stateful: boolean;
  /** The start of `user.tags`. */
  readonly tags: string;
  /** Null without a lifetime. */
  readonly deadline: string | null;
}

type Columns = readonly [number, number, string, string, number, string, string, string, number, string, number, string, string | null];

const own = (key: string): string => `(SELECT value FROM instances_config WHERE instance_id = i.id AND key = '${key}')`;
const IMAGE = `coalesce(${own('image.description')}, trim(coalesce(${own('image.os')}, '') || ' ' || coalesce(${own('image.release')}, '')))`;
/** A tenant's long value must not slow down the list for everybody. */
const TAGS = `substr(coalesce(${own(TAGS_KEY)}, ''), 1, 512)`;

export const listInstanceSummaries = (view: View, ids: readonly number[]): InstanceSummaryRecord[] =>
  summaries(view, `i.id ${AMONG_IDS}`, JSON.stringify(ids));

/** @param project Undefined: of all projects. */
export function listNamedSummaries(view: View, project: string | undefined, names: readonly string[]): InstanceSummaryRecord[] {
  const ofNames = 'i.name IN (SELECT value FROM json_each(?))';
  if (project === undefined) return summaries(view, ofNames, JSON.stringify(names));
  return summaries(view, `pr.name = ? AND ${ofNames}`, project, JSON.stringify(names));
}

/** In the order of lists: by project, then by name. All rows come as one JSON text, as in `instance-rows.ts`. */
function summaries(view: View, where: string, ...params: readonly string[]): InstanceSummaryRecord[] {
  const found = view.get<{ json: string }>(
    `SELECT json_group_array(json_array(id, node_id, project, name, type, location, description, image, ephemeral, creation_date,
       stateful, tags, deadline)) AS json
     FROM (SELECT i.id, i.node_id, pr.name AS project, i.name, i.type, n.name AS location, i.description, ${IMAGE} AS image, i.ephemeral,
       i.creation_date, i.stateful, ${TAGS} AS tags, ${own(LIFETIME_KEYS.deadline)} AS deadline
       FROM instances i JOIN projects pr ON pr.id = i.project_id JOIN nodes n ON n.id = i.node_id
       WHERE ${where} ORDER BY pr.name, i.name)`,
    ...params,
  );
  return (JSON.parse(found?.json ?? '[]') as Columns[]).map((columns) => ({
    id: columns[0],
    nodeId: columns[1],
    project: columns[2],
    name: columns[3],
    type: instanceTypeOf(columns[4]),
    location: columns[5],
    description: columns[6],
    image: columns[7],
    ephemeral: columns[8] === 1,
    createdAt: columns[9],
    stateful: columns[10] === 1,
    tags: columns[11],
    deadline: columns[12],
  }));
}

/** The id and creation time of every instance. */
export const listInstanceIdentities = (view: View, ids: readonly number[]): { readonly id: number; readonly createdAt: string }[] =>
  view.all('SELECT id, creation_date AS createdAt FROM instances WHERE id IN (SELECT value FROM json_each(?))', JSON.stringify(ids));
