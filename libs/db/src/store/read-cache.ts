import type { Connection, SqlValue } from '../sqlite/connection.js';
import { isCaptured } from './capture.js';
import { unrepeatablePart } from './statement-kinds.js';
import type { Commit } from './store.types.js';

/** The cache begins again above this many results, or this many statements. */
const RESULTS_MAX = 1024;
/** Characters of one result. Lists and large objects are read from SQLite each time. */
const RESULT_SIZE_MAX = 8192;
/** Only a schema step changes it, which empties the cache. It has no index. */
const SCHEMA_TABLE = 'sqlite_schema';

type Row = Readonly<Record<string, SqlValue>>;
/** Rows by the parameters of a statement. */
type Results = Map<string, readonly Row[]>;

/**
 * Keeps the small results of reads until a commit changes a table that their statement names. One launch asks for its project, its
 * network and the server's configuration about a hundred times. Callers get copies of the rows.
 */
export class ReadCache {
  /** By SQL text. Undefined for a statement whose result can change without a commit that names its table. */
  private readonly statements = new Map<string, Results | undefined>();
  /** By each word of the statement, which includes the names of its tables. */
  private readonly byWord = new Map<string, Results[]>();
  private views: ReadonlySet<string> | undefined;
  private count = 0;

  constructor(private readonly reader: Pick<Connection, 'all' | 'get'>) {}

  all<R>(sql: string, ...params: SqlValue[]): R[] {
    return this.rows(sql, 'all', params, () => this.reader.all<Row>(sql, ...params)) as R[];
  }

  get<R>(sql: string, ...params: SqlValue[]): R | undefined {
    const first = (): Row[] => {
      const row = this.reader.get<Row>(sql, ...params);
      return row === undefined ? [] : [row];
    };
    return this.rows(sql, 'get', params, first)[0] as R | undefined;
  }

  /** Call after each commit, before the next read. A commit without changed rows may be a schema step. */
  forget({ changes }: Pick<Commit, 'changes'>): void {
    if (changes.length === 0) return this.clear();
    for (const table of new Set(changes.map((change) => change.table))) {
      for (const results of this.byWord.get(table) ?? []) {
        this.count -= results.size;
        results.clear();
      }
    }
  }

  private rows(sql: string, mode: 'all' | 'get', params: readonly SqlValue[], read: () => Row[]): Row[] {
    if (this.count >= RESULTS_MAX || this.statements.size >= RESULTS_MAX) this.clear();
    const results = params.every(isPlain) ? this.resultsOf(sql) : undefined;
    if (results === undefined) return read();
    const key = mode + JSON.stringify(params);
    const known = results.get(key);
    if (known !== undefined) return known.map(copy);
    const rows = read();
    if (isSmall(rows, key.length)) {
      results.set(key, rows.map(copy));
      this.count++;
    }
    return rows;
  }

  private resultsOf(sql: string): Results | undefined {
    const known = this.statements.get(sql);
    if (known !== undefined || this.statements.has(sql)) return known;
    const views = (this.views ??= this.readViews());
    const words = [...new Set(sql.toLowerCase().match(/\w+/g))];
    const isFollowed = (word: string): boolean =>
      (isCaptured(word) || word === SCHEMA_TABLE) && !views.has(word) && !word.startsWith('pragma');
    const results = words.every(isFollowed) && unrepeatablePart(sql) === undefined ? new Map<string, readonly Row[]>() : undefined;
    this.statements.set(sql, results);
    if (results !== undefined) for (const word of words) this.byWord.set(word, [...(this.byWord.get(word) ?? []), results]);
    return results;
  }

  private readViews(): Set<string> {
    return new Set(this.reader.all<{ name: string }>("SELECT name FROM sqlite_schema WHERE type = 'view'").map(({ name }) => name));
  }

  private clear(): void {
    this.statements.clear();
    this.byWord.clear();
    this.views = undefined;
    this.count = 0;
  }
}

const copy = (row: Row): Row => ({ ...row });

const isPlain = (value: SqlValue): boolean => value === null || typeof value === 'string' || Number.isFinite(value);

function isSmall(rows: readonly Row[], keySize: number): boolean {
  let size = keySize;
  for (const row of rows) {
    for (const value of Object.values(row)) {
      size += typeof value === 'string' ? 8 + value.length : 8;
      if (size > RESULT_SIZE_MAX || !isPlain(value)) return false;
    }
  }
  return size <= RESULT_SIZE_MAX;
}
