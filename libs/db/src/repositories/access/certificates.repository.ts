import { conflict, Fault, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { certificates } from '../../entities/all.js';
import type { Tx, View } from '../../store/store.js';

/** Numbers of certificate types in the `type` column, as Incus has them. Type 2 are the members of a cluster. */
const TYPES: Readonly<Record<number, CertificateType>> = { 1: 'client', 2: 'server', 3: 'metrics' };
export type CertificateType = 'client' | 'server' | 'metrics';
const typeNumber = (type: CertificateType): number => Number(Object.entries(TYPES).find(([, name]) => name === type)?.[0]);

/**
 * Type of a row that only remembers a former certificate. It is restricted and has no projects, so that a member of an older
 * version, which reads it as a client, grants it nothing.
 */
const RETIRED = 100;

export interface CertificateRecord {
  readonly id: number;
  /** Lower-case hex SHA-256 of the DER form. */
  readonly fingerprint: string;
  readonly type: CertificateType;
  readonly name: string;
  readonly description: string;
  /** PEM. */
  readonly certificate: string;
  readonly restricted: boolean;
  /** Names of the projects a restricted one is good for, sorted. */
  readonly projects: readonly string[];
}

interface Row {
  readonly id: number;
  readonly fingerprint: string;
  readonly type: number;
  readonly name: string;
  readonly description: string;
  readonly certificate: string;
  readonly restricted: number;
  readonly projects: string;
}

const projectsJson = (table: string, owner: string, id: string): string =>
  `(SELECT json_group_array(name) FROM (SELECT p.name FROM ${table} cp JOIN projects p ON p.id = cp.project_id WHERE cp.${owner} = ${id} ORDER BY p.name))`;

const SELECT = `SELECT c.id, c.fingerprint, c.type, c.name, c.description, c.certificate, c.restricted,
  ${projectsJson('certificates_projects', 'certificate_id', 'c.id')} AS projects FROM certificates c WHERE c.type <> ${RETIRED}`;

const record = (row: Row): CertificateRecord => ({
  ...row,
  type: TYPES[row.type] ?? 'client',
  restricted: row.restricted === 1,
  projects: JSON.parse(row.projects) as string[],
});

export const listCertificates = (view: View): CertificateRecord[] => view.all<Row>(`${SELECT} ORDER BY c.fingerprint`).map(record);

/** Finds by the beginning of the fingerprint. @throws Fault `not-found`, `conflict` when several begin like that. */
export function getCertificate(view: View, prefix: string): CertificateRecord {
  if (!/^[0-9a-f]+$/i.test(prefix)) throw notFound('Certificate not found', coded('missing certificate'));
  const rows = view.all<Row>(`${SELECT} AND substr(c.fingerprint, 1, ?) = ? LIMIT 2`, prefix.length, prefix.toLowerCase());
  const [row, second] = rows;
  if (row === undefined) throw notFound('Certificate not found', coded('missing certificate'));
  if (second !== undefined) throw conflict('More than one certificate matches');
  return record(row);
}

export const certificateExists = (view: View, fingerprint: string): boolean =>
  view.get('SELECT 1 FROM certificates WHERE fingerprint = ? AND type <> ?', fingerprint, RETIRED) !== undefined;

export interface CertificateContent {
  readonly fingerprint: string;
  readonly type: CertificateType;
  readonly name: string;
  readonly description: string;
  readonly certificate: string;
  readonly restricted: boolean;
  readonly projects: readonly string[];
}

/** @throws Fault `conflict` when it is there already, `not-found` for a project that does not exist. */
export async function insertCertificate(tx: Tx, content: CertificateContent): Promise<void> {
  if (certificateExists(tx, content.fingerprint)) throw conflict('Certificate already in trust store');
  forgetRetiredCertificate(tx, content.fingerprint);
  const id = tx.nextId('certificates');
  await tx.manager.insert(certificates, { id, ...columns(content) });
  writeProjects(tx, 'certificates_projects', 'certificate_id', id, content.projects);
}

export async function updateCertificate(
  tx: Tx,
  current: Pick<CertificateRecord, 'id' | 'fingerprint'>,
  content: CertificateContent,
): Promise<void> {
  if (content.fingerprint !== current.fingerprint && certificateExists(tx, content.fingerprint))
    throw conflict('Certificate already in trust store');
  forgetRetiredCertificate(tx, content.fingerprint);
  await tx.manager.update(certificates, { id: current.id }, columns(content));
  writeProjects(tx, 'certificates_projects', 'certificate_id', current.id, content.projects);
}

export async function deleteCertificate(tx: Tx, id: number): Promise<void> {
  await tx.manager.delete(certificates, { id });
}

type StoredCertificate = Pick<CertificateRecord, 'fingerprint' | 'certificate'>;

/** Remembers a certificate that has left the trust store. */
export function retireCertificate(tx: Tx, { fingerprint, certificate }: StoredCertificate): void {
  const sql =
    "INSERT INTO certificates (id, fingerprint, type, name, certificate, restricted, description) VALUES (?, ?, ?, 'retired', ?, 1, '')";
  tx.run(sql, tx.nextId('certificates'), fingerprint, RETIRED, certificate);
}

export const listRetiredCertificates = (view: View): StoredCertificate[] =>
  view.all<StoredCertificate>('SELECT fingerprint, certificate FROM certificates WHERE type = ?', RETIRED);

export const forgetRetiredCertificate = (tx: Tx, fingerprint: string): void =>
  void tx.run('DELETE FROM certificates WHERE fingerprint = ? AND type = ?', fingerprint, RETIRED);

const columns = (content: CertificateContent) => ({
  fingerprint: content.fingerprint,
  type: typeNumber(content.type),
  name: content.name,
  certificate: content.certificate,
  restricted: content.restricted ? 1 : 0,
  description: content.description,
});

/** What clients may do, by fingerprint. Metrics certificates are not clients of the API: they may see figures. */
export function certificateRights(
  view: View,
  type: 'client' | 'metrics',
): ReadonlyMap<string, { readonly projects: ReadonlySet<string> | undefined }> {
  const holders = listCertificates(view).filter((certificate) => certificate.type === type);
  return new Map(
    holders.map(({ fingerprint, restricted, projects }) => [fingerprint, { projects: restricted ? new Set(projects) : undefined }]),
  );
}

/** A trust token somebody was given and has not used. The secret itself is nowhere. */
export interface CertificateToken {
  readonly id: number;
  /** Hex SHA-256 of the secret. */
  readonly secretHash: string;
  readonly name: string;
  readonly description: string;
  readonly restricted: boolean;
  readonly projects: readonly string[];
  /** Undefined: never. */
  readonly expiresAt: string | undefined;
}

interface TokenRow {
  readonly id: number;
  readonly secret_hash: string;
  readonly name: string;
  readonly description: string;
  readonly restricted: number;
  readonly expires_at: string | null;
  readonly projects: string;
}

const SELECT_TOKENS = `SELECT t.id, t.secret_hash, t.name, t.description, t.restricted, t.expires_at,
  ${projectsJson('certificates_tokens_projects', 'token_id', 't.id')} AS projects FROM certificates_tokens t`;

const tokenRecord = (row: TokenRow): CertificateToken => ({
  id: row.id,
  secretHash: row.secret_hash,
  name: row.name,
  description: row.description,
  restricted: row.restricted === 1,
  projects: JSON.parse(row.projects) as string[],
  expiresAt: row.expires_at ?? undefined,
});

export const listCertificateTokens = (view: View): CertificateToken[] =>
  view.all<TokenRow>(`${SELECT_TOKENS} ORDER BY t.id`).map(tokenRecord);

export function findCertificateToken(view: View, secretHash: string): CertificateToken | undefined {
  const row = view.get<TokenRow>(`${SELECT_TOKENS} WHERE t.secret_hash = ?`, secretHash);
  return row === undefined ? undefined : tokenRecord(row);
}

/** @returns The new key. @throws Fault `not-found` for a project that does not exist. */
export function insertCertificateToken(tx: Tx, token: Omit<CertificateToken, 'id'>): number {
  const id = tx.nextId('certificates_tokens');
  tx.run(
    'INSERT INTO certificates_tokens (id, secret_hash, name, description, restricted, expires_at) VALUES (?, ?, ?, ?, ?, ?)',
    id,
    token.secretHash,
    token.name,
    token.description,
    token.restricted ? 1 : 0,
    token.expiresAt ?? null,
  );
  writeProjects(tx, 'certificates_tokens_projects', 'token_id', id, token.projects);
  return id;
}

/** Gives this end to the tokens that have none. */
export const limitCertificateTokens = (tx: Tx, expiresAt: string): void =>
  void tx.run('UPDATE certificates_tokens SET expires_at = ? WHERE expires_at IS NULL', expiresAt);

export const deleteCertificateToken = (tx: Tx, id: number): void => void tx.run('DELETE FROM certificates_tokens WHERE id = ?', id);

function writeProjects(tx: Tx, table: string, owner: string, id: number, names: readonly string[]): void {
  const wanted = new Set(names.map((name) => projectId(tx, name)));
  for (const row of tx.all<{ project_id: number }>(`SELECT project_id FROM ${table} WHERE ${owner} = ?`, id)) {
    if (!wanted.delete(row.project_id)) tx.run(`DELETE FROM ${table} WHERE ${owner} = ? AND project_id = ?`, id, row.project_id);
  }
  for (const project of wanted) tx.run(`INSERT INTO ${table} (${owner}, project_id) VALUES (?, ?)`, id, project);
}

function projectId(view: View, name: string): number {
  const row = view.get<{ id: number }>('SELECT id FROM projects WHERE name = ?', name);
  if (row === undefined) throw new Fault('not-found', 'Project not found', { name, ...coded('missing project') });
  return row.id;
}

export const certificateNameOf = (view: View, fingerprint: string): string | undefined =>
  view.get<{ name: string }>('SELECT name FROM certificates WHERE fingerprint = ?', fingerprint)?.name;
