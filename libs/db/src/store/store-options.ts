import type { ReplicatedLog } from '@incus/cluster/ports/replicated-log.js';
import type { Patience } from './proposals.js';
import type { StoreRules } from './rules.js';
import type { CommitCheck, OutcomeCheck } from './store.types.js';

export interface StoreOptions {
  /** The replica's file. */
  readonly path: string;
  readonly log: ReplicatedLog;
  /** The log's cluster. A replica of a different cluster is discarded and created again. */
  readonly cluster?: string;
  readonly nowMs: number;
  readonly patience?: Patience;
  /** This member's name, for the events it makes. */
  readonly location?: () => string;
  /** The first note, see `Store.announce`. */
  readonly note?: string;
  /** Called a few times a second with the members that block the upgrade from a schema that is too old to serve on. */
  readonly onWaiting?: (members: readonly string[]) => void;
  /** Called when background work fails. */
  readonly onBackground?: (error: unknown) => void;
  /** Every transaction has to pass it, except the SQL of operators. */
  readonly checks?: readonly CommitCheck[];
  readonly quota?: OutcomeCheck;
  /** For the simulation, which puts wrong ones in their place. */
  readonly rules?: StoreRules;
}
