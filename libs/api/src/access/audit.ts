/** `/1.0/x-audit`: who changed what. Incus has nothing like it. */

/** Fields are always in this order: hashes are over the JSON text. */
export interface AuditEntry {
  at: string;
  /** Member that did it; `none` when not clustered. */
  member: string;
  user: string;
  /** How the user is known: unix, tls, oidc or token. */
  protocol: string;
  address: string;
  /**
   * Of the request. `SFTP`: files were opened for writing; `DONE`: an operation ended; `PRUNE`: older records were removed;
   * `DROPPED`: refused requests of the user were only counted. `AUTO-STOP`, `AUTO-RESTART` and `AUTO-DELETE`: the daemon did that
   * to the instance in `path`, for the reason in `objects`.
   */
  method: string;
  /** Without its query, which may hold secrets. */
  path: string;
  project: string;
  /** Of the answer, or of the operation; 0: the daemon ended before there was one. */
  status: number;
  /** What was created, or what an operation is about. Of `PRUNE`: number and hash of the last record that was removed. Of `DROPPED`: the count. */
  objects: string[];
  /** Id of the operation that the request began, or that ended. */
  operation: string;
  /** Of the database, at the end of the request. */
  revision: number;
}

export interface AuditRecord {
  /** Without gaps, from 1. */
  id: number;
  /** SHA-256, hexadecimal, of {@link auditText}. */
  hash: string;
  entry: AuditEntry;
}

/** @param previousHash Of the record before; empty for the first. */
export const auditText = (previousHash: string, entryJson: string): string => `${previousHash}\n${entryJson}`;
