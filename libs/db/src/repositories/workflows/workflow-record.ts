export interface HeldObject {
  /**
   * `protection` has the ID of an instance. Its snapshots and backups do not wait, because a first copy can take hours.
   * There is one `sharing` and one `task`, each with the ID 0.
   */
  readonly type: 'set' | 'instance' | 'volume' | 'protection' | 'sharing' | 'task';
  readonly id: number;
}

export interface WorkflowRecord {
  readonly id: number;
  readonly kind: string;
  /** Null once the project is deleted. */
  readonly project: string | null;
  /** The member that holds it. Null once that member is removed. */
  readonly nodeId: number | null;
  /** Identifies the run on that member. Empty while the workflow waits for its recovery: it then blocks nothing. */
  readonly operation: string;
  /** The last step that may have begun, and is not undone. */
  readonly step: string;
  readonly state: unknown;
  readonly objects: readonly HeldObject[];
  /** The restart policies of its instances wait. */
  readonly pausesRestarts: boolean;
}

export const isSet = ({ type }: HeldObject): boolean => type === 'set';

/** 0 if none of the objects is a set. */
export const heldStackId = (objects: readonly HeldObject[]): number => objects.find(isSet)?.id ?? 0;

export const isSameObject = (a: HeldObject, b: HeldObject): boolean => a.type === b.type && a.id === b.id;
