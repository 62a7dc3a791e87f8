import type { RouteCertificateSource } from '@incus/api/ingress/route-certificate.js';
import type { Tx, View } from '../../store/store.js';

interface PemPair {
  readonly certificate: string;
  readonly key: string;
}

export interface CertificateFacts {
  readonly fingerprint: string;
  readonly names: readonly string[];
  readonly issuer: string;
  readonly startsMs: number;
  readonly expiresMs: number;
}

interface Origin {
  readonly projectId: number;
  readonly source: RouteCertificateSource;
  /** Empty unless the source is `acme`. */
  readonly caUrl: string;
}

/** It has no key: only {@link readCertificatePem} returns one. */
export interface RouteCertificateRecord extends CertificateFacts, Origin {
  readonly id: number;
  readonly project: string;
  /** Null while a route needs it. */
  readonly unusedSinceMs: number | null;
}

export type NewRouteCertificate = CertificateFacts & Origin & PemPair;

function certificatesWhere(view: View, condition: string, ...params: (string | number)[]): RouteCertificateRecord[] {
  const rows = view.all<Omit<RouteCertificateRecord, 'names'> & { names: string }>(
    `SELECT c.id, project_id AS projectId, p.name AS project, fingerprint, source, names, issuer, ca_url AS caUrl, starts_ms AS startsMs,
    expires_ms AS expiresMs, unused_since_ms AS unusedSinceMs FROM route_certificates c JOIN projects p ON p.id = project_id
    WHERE ${condition} ORDER BY c.id`,
    ...params,
  );
  return rows.map((row) => ({ ...row, names: row.names.split(',') }));
}

/** @param project Undefined: of all. */
export const listRouteCertificates = (view: View, project?: string): RouteCertificateRecord[] =>
  project === undefined ? certificatesWhere(view, '1') : certificatesWhere(view, 'p.name = ?', project);

export const findRouteCertificate = (view: View, id: number): RouteCertificateRecord | undefined =>
  certificatesWhere(view, 'c.id = ?', id)[0];

export const listRouteCertificateIds = (view: View): number[] =>
  view.all<{ id: number }>('SELECT id FROM route_certificates').map(({ id }) => id);

/** The chain, and then the key. */
export const readCertificatePem = (view: View, id: number): string =>
  view.get<{ pem: string }>('SELECT certificate || key AS pem FROM route_certificates WHERE id = ?', id)?.pem ?? '';

/** The fingerprints of a project's uploads. */
export const listUploads = (view: View, projectId: number): string[] =>
  view
    .all<{ fingerprint: string }>(
      "SELECT fingerprint FROM route_certificates WHERE project_id = ? AND source = 'upload' ORDER BY id",
      projectId,
    )
    .map(({ fingerprint }) => fingerprint);

/** An issued certificate replaces its predecessor. Does nothing if the project is gone. */
export function putRouteCertificate(tx: Tx, one: NewRouteCertificate): void {
  if (tx.get('SELECT 1 FROM projects WHERE id = ?', one.projectId) === undefined) return;
  const names = one.names.join(',');
  if (one.source !== 'upload')
    tx.run(
      'DELETE FROM route_certificates WHERE project_id = ? AND source = ? AND names = ? AND ca_url = ?',
      one.projectId,
      one.source,
      names,
      one.caUrl,
    );
  tx.run(
    `INSERT INTO route_certificates (id, project_id, fingerprint, source, names, issuer, ca_url, starts_ms, expires_ms, certificate, key)
    VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`,
    tx.nextId('route_certificates'),
    one.projectId,
    one.fingerprint,
    one.source,
    names,
    one.issuer,
    one.caUrl,
    one.startsMs,
    one.expiresMs,
    one.certificate,
    one.key,
  );
}

export function setUnusedSince(tx: Tx, id: number, sinceMs: number | null): void {
  tx.run('UPDATE route_certificates SET unused_since_ms = ? WHERE id = ?', sinceMs, id);
}

/** @returns Whether it existed. */
export const deleteRouteCertificate = (tx: Tx, projectId: number, fingerprint: string): boolean =>
  tx.run('DELETE FROM route_certificates WHERE project_id = ? AND fingerprint = ?', projectId, fingerprint).changes > 0;

export const findRouteCa = (view: View): PemPair | undefined => view.get<PemPair>('SELECT certificate, key FROM route_ca');

/** The first CA stays. @returns That one. */
export function pinRouteCa(tx: Tx, ca: PemPair): PemPair {
  const first = findRouteCa(tx);
  if (first === undefined) tx.run('INSERT INTO route_ca (id, certificate, key) VALUES (1, ?, ?)', ca.certificate, ca.key);
  return first ?? ca;
}

/** For the same key. */
export const replaceRouteCaCertificate = (tx: Tx, certificate: string): void =>
  void tx.run('UPDATE route_ca SET certificate = ?', certificate);

export const routeCertificateIdsOfProject = (view: View, projectId: number): number[] =>
  certificatesWhere(view, 'project_id = ?', projectId).map(({ id }) => id);
