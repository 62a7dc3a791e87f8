import type { Connection } from '../sqlite/connection.js';
import type { SourceDatabase } from './source-database.js';

interface Certificate {
  readonly id: number;
  readonly fingerprint: string;
  readonly type: number;
  readonly name: string;
  readonly certificate: string;
  readonly restricted: number;
  readonly description: string;
}

/** Numbers of LXD's kinds of identities that are certificates, since 5.19; kind and restriction here. */
const IDENTITIES: Readonly<Record<number, Pick<Certificate, 'type' | 'restricted'>>> = {
  1: { type: 1, restricted: 1 },
  2: { type: 1, restricted: 0 },
  3: { type: 2, restricted: 0 },
  4: { type: 3, restricted: 1 },
  6: { type: 3, restricted: 0 },
};

/** Trusted clients, and the members of a cluster. LXD calls them identities since 5.19. */
export function sourceCertificates(source: SourceDatabase): Certificate[] {
  const plain = source.rows('certificates').map((row) => ({ restricted: 0, description: '', ...row }) as unknown as Certificate);
  const identities = source.rows('identities').flatMap((row) => {
    const kind = IDENTITIES[Number(row['type'])];
    if (kind === undefined) return [];
    const { cert } = JSON.parse(String(row['metadata'] ?? '{}')) as { readonly cert?: string };
    const { id, identifier, name } = row as unknown as { id: number; identifier: string; name: string };
    return cert === undefined ? [] : [{ id, fingerprint: identifier, name, certificate: cert, description: '', ...kind }];
  });
  return [...plain, ...identities];
}

/** Identities that no certificate stands for: people who log in, and clients whose rights come from groups. */
export const otherIdentities = (source: SourceDatabase): string[] =>
  source
    .rows('identities')
    .filter((row) => IDENTITIES[Number(row['type'])] === undefined)
    .map((row) => String(row['name'] ?? '') || String(row['identifier']));

/** Names of LXD's authorization groups that have an identity, or a group of the identity provider, as a member. */
export function usedAuthGroups(source: SourceDatabase): string[] {
  const links = ['identities_auth_groups', 'auth_groups_identity_provider_groups'].flatMap((table) => source.rows(table));
  const used = new Set(links.map((row) => row['auth_group_id']));
  return source.rows('auth_groups').flatMap((row) => (used.has(row['id']) ? [String(row['name'])] : []));
}

export function copyCertificates(taken: Connection, source: SourceDatabase): void {
  const all = sourceCertificates(source);
  for (const { id, fingerprint, type, name, certificate, restricted, description } of all)
    taken.run(
      'INSERT INTO certificates (id, fingerprint, type, name, certificate, restricted, description) VALUES (?, ?, ?, ?, ?, ?, ?)',
      ...[id, fingerprint, type, name, certificate, restricted, description ?? ''],
    );
  const known = new Set(all.map(({ id }) => id));
  const [table, owner] = source.has('identities') ? ['identities_projects', 'identity_id'] : ['certificates_projects', 'certificate_id'];
  for (const row of source.rows(table))
    if (known.has(Number(row[owner])))
      taken.run(
        'INSERT INTO certificates_projects (certificate_id, project_id) VALUES (?, ?)',
        row[owner] ?? null,
        row['project_id'] ?? null,
      );
}
