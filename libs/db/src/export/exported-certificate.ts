/** An exported database records the certificate that clients know, so that a restore does not lock them out. */
import Database from 'better-sqlite3';

export interface KeyPair {
  /** PEM, as is the key. */
  readonly certificate: string;
  readonly key: string;
}

export interface ExportedCertificate {
  /** Undefined: the file is from a standalone server, or from a version that exported no certificate. */
  readonly cluster: KeyPair | undefined;
  /** Fingerprints, one of which clients knew. Empty: the file does not say. */
  readonly fingerprints: readonly string[];
}

const hasTable = (database: Database.Database): boolean =>
  database.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'cluster_certificate'").get() !== undefined;

/**
 * The live database has the cluster's certificate only after it was replaced; that one is never overwritten.
 * @param cluster Undefined for a standalone server, of which only the fingerprint is recorded.
 */
export function recordCertificate(file: string, fingerprint: string, cluster: KeyPair | undefined): void {
  const database = new Database(file);
  try {
    if (!hasTable(database)) return;
    database
      .prepare(
        `INSERT INTO cluster_certificate (id, certificate, key, accepted) VALUES (1, ?, ?, ?)
         ON CONFLICT (id) DO UPDATE SET certificate = excluded.certificate, key = excluded.key WHERE certificate = ''`,
      )
      .run(cluster?.certificate ?? '', cluster?.key ?? '', JSON.stringify([fingerprint]));
  } finally {
    database.close();
  }
}

export function certificateIn(database: Database.Database): ExportedCertificate {
  const sql = 'SELECT certificate, key, accepted FROM cluster_certificate';
  const row = hasTable(database) ? database.prepare<[], KeyPair & { readonly accepted: string }>(sql).get() : undefined;
  if (row === undefined) return { cluster: undefined, fingerprints: [] };
  const { certificate, key, accepted } = row;
  return { cluster: certificate === '' ? undefined : { certificate, key }, fingerprints: JSON.parse(accepted) as string[] };
}

/** For the database of a standalone server: a cluster that it forms later must not accept the recorded fingerprint. */
export function forgetCertificate(database: Database.Database): void {
  if (hasTable(database)) database.prepare('DELETE FROM cluster_certificate').run();
}
