import type Database from 'better-sqlite3';

type Statement = Database.Statement<(string | number | bigint | Buffer | null)[]>;

/** Above it the statement goes that was not used for the longest time. One is a few kilobytes. */
const STATEMENTS_MAX = 512;

/** Statements prepared once per connection and text: preparing costs more than most of them take to run. */
export class StatementCache {
  private readonly statements = new Map<string, Statement>();

  constructor(private readonly prepare: (sql: string) => Statement) {}

  /** The caller leaves it as it found it. */
  get(sql: string): Statement {
    const known = this.statements.get(sql);
    const statement = known ?? this.prepare(sql);
    // Maps keep the order of insertion: what is used goes to the end.
    if (known !== undefined) this.statements.delete(sql);
    else if (this.statements.size >= STATEMENTS_MAX) this.forgetOldest();
    this.statements.set(sql, statement);
    return statement;
  }

  clear(): void {
    this.statements.clear();
  }

  private forgetOldest(): void {
    const oldest = this.statements.keys().next().value;
    if (oldest !== undefined) this.statements.delete(oldest);
  }
}
