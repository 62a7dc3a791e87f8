import type { Tx, View } from '../../store/store.js';
import type { HeldObject, WorkflowRecord } from './workflow-record.js';

type Row = Omit<WorkflowRecord, 'state' | 'objects' | 'pausesRestarts'> & { state: string; objects: string; pausesRestarts: number };

function select(view: View, where: string, ...values: readonly (string | number)[]): WorkflowRecord[] {
  const rows = view.all<Row>(
    `SELECT w.id, w.kind, p.name AS project, w.node_id AS nodeId, w.operation, w.step, w.state, w.objects,
      w.pauses_restarts AS pausesRestarts
    FROM workflows w LEFT JOIN projects p ON p.id = w.project_id WHERE ${where} ORDER BY w.id`,
    ...values,
  );
  return rows.map((row) => ({
    ...row,
    state: JSON.parse(row.state) as unknown,
    objects: JSON.parse(row.objects) as HeldObject[],
    pausesRestarts: row.pausesRestarts === 1,
  }));
}

export const listWorkflows = (view: View): WorkflowRecord[] => select(view, 'TRUE');

export const listWorkflowsOfKind = (view: View, kind: string): WorkflowRecord[] => select(view, 'w.kind = ?', kind);

export function findWorkflowOf(view: View, object: HeldObject): WorkflowRecord | undefined {
  const holds = "EXISTS (SELECT 1 FROM json_each(w.objects) WHERE value ->> 'type' = ? AND value ->> 'id' = ?)";
  return select(view, holds, object.type, object.id)[0];
}

/** Schedules, and restarts after failed health checks, wait while this is true. */
export const isHeldByWorkflow = (view: View, object: HeldObject): boolean => Boolean(findWorkflowOf(view, object)?.operation);

export function areRestartsPaused(view: View, instanceId: number): boolean {
  const workflow = findWorkflowOf(view, { type: 'instance', id: instanceId });
  return workflow !== undefined && workflow.operation !== '' && workflow.pausesRestarts;
}

/** Whether the row still has the member and the run that the record names. */
export function hasSameHolder(view: View, record: WorkflowRecord): boolean {
  const { id, nodeId, operation } = record;
  return view.get('SELECT 1 FROM workflows WHERE id = ? AND node_id IS ? AND operation = ?', id, nodeId, operation) !== undefined;
}

export function insertWorkflow(tx: Tx, fields: Omit<WorkflowRecord, 'id'>): WorkflowRecord {
  const record = { ...fields, id: tx.nextId('workflows') };
  const sql = 'INSERT INTO workflows (id, kind, project_id) VALUES (?, ?, (SELECT id FROM projects WHERE name = ?))';
  tx.run(sql, record.id, record.kind, record.project);
  updateWorkflow(tx, record);
  return record;
}

export function updateWorkflow(tx: Tx, record: WorkflowRecord): void {
  const { id, nodeId, operation, step, state, objects, pausesRestarts } = record;
  const sql = 'UPDATE workflows SET node_id = ?, operation = ?, step = ?, state = ?, objects = ?, pauses_restarts = ? WHERE id = ?';
  tx.run(sql, nodeId, operation, step, JSON.stringify(state), JSON.stringify(objects), Number(pausesRestarts), id);
}

export function deleteWorkflow(tx: Tx, id: number): void {
  tx.run('DELETE FROM workflows WHERE id = ?', id);
}
