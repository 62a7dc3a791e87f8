import { availableParallelism } from 'node:os';

const CORES = availableParallelism();
const MINUTE_MS = 60_000;

export interface WorkLimits {
  /** For messages. */
  readonly plural: string;
  /** For all owners together. One owner gets half of them at most: see {@link hasShare}. */
  readonly slots: number;
  /** Further tasks of one owner are refused. */
  readonly waitingMax?: number;
  /** A task that has waited for so long fails. */
  readonly waitMs?: number;
  /** The slot is free after this time, even if the task continues. For work that may wait for a guest, a peer or other such work. */
  readonly heldMs?: number;
}

/** Every kind of work that has to share the server. `work-matrix.test.ts` needs a row for each, and docs/reference/limits.md lists them. */
export const SLOW_WORK = {
  /** Of callers with limited rights. They share one main thread, so more cores do not allow many more. */
  operation: { plural: 'operations', slots: Math.min(Math.max(2, CORES), 8), heldMs: 1_000 },
  imageLookup: { plural: 'image lookups', slots: 8, waitingMax: 1_000, waitMs: 10 * MINUTE_MS },
  imageDownload: { plural: 'image downloads', slots: 8, waitingMax: 1_000, waitMs: 120 * MINUTE_MS },
  /** Exports and published images. */
  archive: { plural: 'exports', slots: Math.max(4, CORES), waitingMax: 1_000, waitMs: 720 * MINUTE_MS },
  /** To a client or to S3, at the receiver's pace. Each may have a part in memory. */
  exportStream: { plural: 'streamed exports', slots: 8, waitingMax: 1_000, waitMs: 720 * MINUTE_MS },
  /** To derive the key, each restic takes half a second of a core and 60 MB. */
  repositoryQuery: { plural: 'requests to backup repositories', slots: 6, waitingMax: 32, waitMs: 10 * MINUTE_MS },
  /** Each has the repository's index in memory, for as long as its client or a lock makes it wait. */
  repositoryTransfer: { plural: 'downloads and deletions of backups', slots: 8, waitingMax: 32, waitMs: 120 * MINUTE_MS },
  /** Its repository sets the number of slots. */
  backupJob: { plural: 'backup jobs', slots: 1 },
  /** Each may parse all files of the history. */
  historySearch: { plural: 'searches of the operation history', slots: 3, waitingMax: 6, waitMs: MINUTE_MS },
  /** Each may hold a copy of the database. */
  plan: { plural: 'plans', slots: 8, waitingMax: 16, waitMs: MINUTE_MS },
  healthCheck: { plural: 'health checks', slots: 64 },
  /** Scheduled snapshots, and the deletion of what has expired. */
  scheduled: { plural: 'scheduled tasks', slots: 4, heldMs: MINUTE_MS },
  /** A start mostly waits for other programs. */
  autostart: { plural: 'starts', slots: Math.max(8, 4 * CORES) },
  replication: { plural: 'updates of replicas', slots: 8 },
} as const satisfies Record<string, WorkLimits>;

export type WorkKind = keyof typeof SLOW_WORK;

/** An owner gets a slot while it has fewer than are free. So some stay free for owners that come later, and busy ones end up equal. */
export const hasShare = (own: number, running: number, slots: number): boolean => own < slots - running;
