/** How a feature takes part in the changes of instances and custom volumes. */
import type { ChangeEffect } from '@incus/api/server/change-plan.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import type { Fault } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Tx, View } from '@incus/db/store/store.js';
import type { Caller } from '../access/caller.js';
import type { Place } from './records.js';
import type { Step } from './step.js';

export interface ChangedObjects {
  instance: InstanceRecord;
  volume: StorageVolumeRecord;
}

export interface ChangeDetails {
  rename: { readonly newName: string };
  move: { readonly to: Place & { readonly nodeId: number | undefined }; readonly withSnapshots: boolean };
  /** The object is the source. */
  copy: object;
  /** Also a rebuild or a refresh, which have no `from`. */
  restore: { readonly from?: RestoredSnapshot };
  delete: object;
}

export interface RestoredSnapshot {
  readonly snapshot: { readonly name: string; readonly devices: DevicesMap };
  /** The instance's generation ID after the restore. */
  readonly generation: string;
  readonly signal: AbortSignal;
}

export type ObjectKind = keyof ChangedObjects;
export type Action = keyof ChangeDetails;

export type Change<Kind extends ObjectKind = ObjectKind, Wanted extends Action = Action> = {
  [K in Kind]: {
    [A in Wanted]: {
      readonly kind: K;
      readonly action: A;
      readonly object: ChangedObjects[K];
      readonly caller: Caller | undefined;
    } & ChangeDetails[A];
  }[Wanted];
}[Kind];

export interface Hooks<C> {
  /** Asked before the change, and again in its transaction. */
  refusal?(view: View, change: C): Fault | undefined;
  /** For the plan. */
  effects?(view: View, change: C): readonly ChangeEffect[];
  /** Runs in the transaction, before the object's own rows change. */
  rows?(tx: Tx, change: C): Promise<void>;
  /** Takes the feature's locks, and passes its steps to `run`. They come before those of the object. */
  around?(change: C, run: (steps: readonly Step[]) => Promise<void>): Promise<void>;
}

/** A move has two ends and a copy makes a new object, so the runner cannot call all hooks for them. */
type Usable<A extends Action> = A extends 'copy' ? 'refusal' : A extends 'move' ? 'refusal' | 'effects' | 'rows' : keyof Hooks<never>;

/** The text says how the feature follows, what it refuses, or why it has nothing to do. */
export type Stance<K extends ObjectKind, A extends Action> =
  | { readonly ignore: string }
  | ({ readonly follow: string } & Pick<Hooks<Change<K, A>>, Usable<A>>)
  | ({ readonly refuse: string } & Pick<Hooks<Change<K, A>>, Usable<A>> & Required<Pick<Hooks<Change<K, A>>, 'refusal'>>);

export type Stances<K extends ObjectKind> = { readonly [A in Action]: Stance<K, A> };

export interface Participant {
  /** Its tables that refer to instances or volumes. A test fails for such a table that no participant lists. */
  readonly tables: readonly string[];
  /** A text says why the feature does not know such objects. */
  readonly instance: Stances<'instance'> | string;
  readonly volume: Stances<'volume'> | string;
}

export const effect = (what: ChangeEffect['effect'], kind: ChangeEffect['kind'], name: string, detail = ''): ChangeEffect => ({
  effect: what,
  kind,
  name,
  detail,
});

/** The effects of a change for which a running instance is stopped and started again. */
export const withRestart = ({ name }: InstanceRecord, isRunning: boolean, effects: readonly ChangeEffect[]): ChangeEffect[] =>
  isRunning ? [effect('stop', 'instance', name), ...effects, effect('start', 'instance', name)] : [...effects];

export const shownVolume = ({ pool, name }: Pick<Place, 'pool' | 'name'>): string => `${pool}/${name}`;
