import type { Tx, View } from '../../store/store.js';

export interface ClusterCertificate {
  /** PEM; empty while the cluster still has the one it began with. */
  readonly certificate: string;
  readonly key: string;
  /** Lower-case hex SHA-256 of those that members take for the cluster's. */
  readonly accepted: readonly string[];
}

export function findClusterCertificate(view: View): ClusterCertificate | undefined {
  const row = view.get<{ certificate: string; key: string; accepted: string }>(
    'SELECT certificate, key, accepted FROM cluster_certificate',
  );
  return row === undefined ? undefined : { ...row, accepted: JSON.parse(row.accepted) as string[] };
}

export function putClusterCertificate(tx: Tx, { certificate, key, accepted }: ClusterCertificate): void {
  tx.run('DELETE FROM cluster_certificate');
  tx.run(
    'INSERT INTO cluster_certificate (id, certificate, key, accepted) VALUES (1, ?, ?, ?)',
    certificate,
    key,
    JSON.stringify(accepted),
  );
}
