import { type WaitingForward, waitingForwardsOf } from './stack-forwards.repository.js';
import { policyRowsOf } from './stack-policy.repository.js';
import { Fault } from '@incus/base/fault.js';
import type { ApplyName, ApplyObject } from '@incus/api/server/apply.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Tx, View } from '../../store/store.js';
import { getProject } from '../projects/projects.repository.js';
import type { StackDisk } from '@incus/api/server/stack-data.js';

const STACKS_MAX = 1000;

/** What a set has last said about an object. It has no secrets. */
export interface Written extends Partial<Pick<ApplyObject, 'depends_on' | 'waits_for' | 'restarts_with'>> {
  readonly config: readonly string[];
  /** The options of each. */
  readonly devices: Readonly<Record<string, readonly string[]>>;
  /** The names of its routes. Others share their key. */
  readonly routes?: readonly string[];
  readonly runsOnce?: boolean;
  /** For a volume that was moved or renamed: the link under which a service has last used it. */
  readonly movedTo?: string;
  /** For a service of a stack that is down: the keys for backups, snapshots, replication and routes that were set by hand, and its mounts. */
  readonly protection?: {
    readonly service: string;
    readonly config: ConfigMap;
    readonly disks?: readonly StackDisk[];
    readonly acceptedRoutes?: readonly string[];
  };
}

/** The ID tells an object from a later one of its name. */
export interface Kept extends ApplyName {
  readonly id: number;
}

export interface KeptPath {
  /** As its disk names it. */
  readonly source: string;
  /** Without symbolic links. */
  readonly path: string;
}

/** Volumes by their IDs, and host paths as their disks name them. */
export interface KeptData {
  readonly volumes: readonly number[];
  readonly sources: readonly string[];
}

/** The instances that take requests only from each other until the verdict of an update (decision 138). */
export interface Gate {
  readonly names: readonly string[];
  /** Always empty. Members of release 0.5.0 read it. */
  readonly withOpenRoutes: readonly string[];
}

/** The state of a stack before an update. */
export interface Checkpoint {
  /** Each of `volumes` and `changed` has a snapshot of this name. */
  readonly snapshot: string;
  readonly createdAt: string;
  readonly volumes: readonly Kept[];
  readonly changed: readonly Kept[];
  /** Names of the instances that the update creates. */
  readonly added: readonly string[];
  /** The volumes that it creates for those in `changed`, which fill them from their root disks. */
  readonly addedVolumes: readonly ApplyName[];
  /** Names of the instances that ran. */
  readonly running: readonly string[];
  /** Those of them that were not unhealthy. A rollback checks that they work again. */
  readonly working?: readonly string[];
  /** Names of the instances that were stopped for it. Release 0.3.0 stored none of the optional fields. */
  readonly stopped?: readonly string[];
  /** The IDs of the jobs that had succeeded. A snapshot's restore does not bring that back. */
  readonly completed?: readonly number[];
  /** The ID of the member that had the services, and has the copies of `hostPaths`. */
  readonly member?: number;
  readonly hostPaths?: readonly KeptPath[];
  /** By the clock of that member. */
  readonly instantMs?: number | undefined;
  /** The IDs of volumes, and the paths, that the rollback under way does not restore. */
  readonly spared?: readonly (number | string)[];
  /** Set before the first host path is emptied. It is not a phase: those are a stored format. */
  readonly restoring?: { readonly rescues: readonly string[] };
  /** After an update that failed and was not rolled back: the names of its services, until an apply finds that they work. */
  readonly unproven?: readonly string[];
  /** What the rollback of a failed or interrupted update does not restore. Absent: it stops all services, and restores everything. */
  readonly keeps?: KeptData | undefined;
  /** It counts only while the workflow of this update exists: see `listGatedInstances`. */
  readonly gate?: Gate | undefined;
  /** What led to the services. */
  readonly forwards?: readonly WaitingForward[];
  /** The services and the files of the stack are back already. */
  readonly isDataOnly?: true;
  /** Of the stack's files. */
  readonly revision?: number;
  readonly written: Readonly<Record<string, Written>>;
}

export interface Checkpoints {
  /** Before the last update that succeeded. */
  readonly last?: Checkpoint | undefined;
  /** Before a later update that failed, and whose rollback has kept data. */
  readonly rest?: Checkpoint | undefined;
  /** Before the update that is under way, or was interrupted. It is stored before its first snapshot. */
  readonly open?: (Checkpoint & { readonly phase: 'taking' | 'taken' | 'restored' }) | undefined;
}

export interface StackRecord {
  readonly id: number;
  readonly project: string;
  readonly name: string;
  /** By the link of the object. */
  readonly written: Readonly<Record<string, Written>>;
  readonly checkpoints: Checkpoints;
}

type JsonColumn = 'written' | 'checkpoints';
type Row = Omit<StackRecord, JsonColumn> & Record<JsonColumn, string>;

function select(view: View, where: string, ...values: readonly (string | number)[]): StackRecord[] {
  const sql = `SELECT s.id, p.name AS project, s.name, s.written, s.checkpoints
    FROM applied_sets s JOIN projects p ON p.id = s.project_id WHERE ${where}`;
  return view.all<Row>(sql, ...values).map((row) => ({
    ...row,
    written: JSON.parse(row.written) as StackRecord['written'],
    checkpoints: JSON.parse(row.checkpoints) as Checkpoints,
  }));
}

export const findStack = (view: View, project: string, name: string): StackRecord | undefined =>
  select(view, 'p.name = ? AND s.name = ?', project, name)[0];

export const findStackById = (view: View, id: number): StackRecord | undefined => select(view, 's.id = ?', id)[0];

/** Those whose update is under way, or was interrupted. */
export const stacksWithOpenUpdate = (view: View): StackRecord[] =>
  select(view, `instr(s.checkpoints, '"open":') > 0`).filter(({ checkpoints }) => checkpoints.open !== undefined);

/** Whether an update or a rollback may have changed the stack, and has not ended. It may run, be interrupted, or be in a recovery. */
export const isBetweenVersions = ({ checkpoints }: StackRecord): boolean => checkpoints.open?.phase === 'taken';

/** The stacks whose rollback has begun to replace host paths of this member, and has not finished that. */
export const stacksRestoringOn = (view: View, nodeId: number): StackRecord[] =>
  select(view, `instr(s.checkpoints, '"restoring":') > 0`).filter(
    ({ checkpoints: { open } }) => open?.phase === 'taken' && open.restoring !== undefined && open.member === nodeId,
  );

/** @throws Fault `not-found` for the project, `forbidden` if it has too many sets */
export function insertStack(tx: Tx, project: string, name: string): StackRecord {
  const [projectId, id] = [getProject(tx, project).id, tx.nextId('applied_sets')];
  const count = tx.get<{ count: number }>('SELECT COUNT(*) AS count FROM applied_sets WHERE project_id = ?', projectId)?.count ?? 0;
  if (count >= STACKS_MAX)
    throw new Fault(
      'forbidden',
      `A project has at most ${STACKS_MAX} stacks. Remove one by applying an empty file with --stack and --prune`,
    );
  tx.run(
    `INSERT INTO applied_sets (id, project_id, name, operation, written, checkpoints) VALUES (?, ?, ?, '', '{}', '{}')`,
    id,
    projectId,
    name,
  );
  return { id, project, name, written: {}, checkpoints: {} };
}

export function updateStack(tx: Tx, { id, written, checkpoints }: StackRecord): void {
  tx.run('UPDATE applied_sets SET written = ?, checkpoints = ? WHERE id = ?', JSON.stringify(written), JSON.stringify(checkpoints), id);
}

export function deleteStackIfEmpty(tx: Tx, id: number): void {
  if (policyRowsOf(tx, id).length > 0 || waitingForwardsOf(tx, id).length > 0) return;
  tx.run("DELETE FROM applied_sets WHERE id = ? AND written = '{}' AND checkpoints = '{}'", id);
}
