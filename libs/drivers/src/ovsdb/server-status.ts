import { type OvsdbRow, referredRows, setMembers } from './ovsdb-values.js';

/** Rows of the table `Database` in `_Server`, as the method `monitor` reports them (ovsdb-server(5)). */
export interface StatusUpdate {
  readonly Database?: Readonly<Record<string, { readonly new?: OvsdbRow }>>;
}

/** Parameters of the `monitor` request. */
export const STATUS_REQUEST = ['_Server', 'status', { Database: { columns: ['name', 'model', 'connected', 'leader', 'cid', 'index'] } }];

/** The highest log index that this process has seen, by cluster ID. */
const newest = new Map<string, number>();

/** What a server reports about its own place in a cluster. */
export class ServerStatus {
  private readonly rows = new Map<string, OvsdbRow>();

  /** @param database Undefined: every database of the server counts. */
  constructor(private readonly database: string | undefined) {}

  update({ Database: changes = {} }: StatusUpdate): void {
    for (const [uuid, { new: row }] of Object.entries(changes)) {
      const known = this.rows.get(uuid);
      // A server that leaves its cluster drops the row. Its last role still says whether a different server can resume the work.
      if (row === undefined && known !== undefined) this.rows.set(uuid, { ...known, connected: false });
      else if (row !== undefined && this.counts(row)) this.rows.set(uuid, row);
    }
    for (const { cluster, index } of this.positions) newest.set(cluster, Math.max(index, newest.get(cluster) ?? 0));
  }

  /** @throws Error if the server lacks the database, as it does after it left its cluster */
  requireDatabase(): void {
    if (this.rows.size === 0) throw new Error(`the server has no database${this.database === undefined ? '' : ` "${this.database}"`}`);
  }

  /** A relay counts as a follower. */
  get role(): 'standalone' | 'leader' | 'follower' {
    const shared = [...this.rows.values()].filter((row) => row['model'] !== 'standalone');
    if (shared.length === 0) return 'standalone';
    return shared.every((row) => row['model'] === 'clustered' && row['leader'] === true) ? 'leader' : 'follower';
  }

  get isCutOff(): boolean {
    return [...this.rows.values()].some((row) => row['connected'] === false);
  }

  /** The server lacks changes that this process has already seen. */
  get isStale(): boolean {
    return this.positions.some(({ cluster, index }) => index < (newest.get(cluster) ?? 0));
  }

  /** For a cluster that was restored from older files: its log starts again from this server's index. */
  acceptAsNewest(): void {
    for (const { cluster, index } of this.positions) newest.set(cluster, index);
  }

  private counts({ name }: OvsdbRow): boolean {
    return this.database === undefined ? name !== '_Server' : name === this.database;
  }

  private get positions(): { readonly cluster: string; readonly index: number }[] {
    return [...this.rows.values()].flatMap((row) => {
      const [[cluster], [index]] = [referredRows(row['cid']), setMembers(row['index'])];
      return cluster === undefined || typeof index !== 'number' ? [] : [{ cluster, index }];
    });
  }
}
