import type { AuthRole } from '@incus/api/access/auth-group.js';
import { certificateOwners } from '@incus/db/repositories/access/auth-colleagues.repository.js';
import { listAuthGroups, type MemberKind } from '@incus/db/repositories/access/auth-groups.repository.js';
import { type CertificateRecord, listCertificates } from '@incus/db/repositories/access/certificates.repository.js';
import type { View } from '@incus/db/store/store.js';

/** Somebody who may use a project and what is in it. Extensions `instance_access` and `project_access`. */
interface AccessEntry {
  /** Fingerprint of the certificate, or the name of a member of a group. */
  readonly identifier: string;
  /** Certificates: admin, operator or view. Members of groups: the role of the group. */
  readonly role: string;
  readonly provider: MemberKind;
}

/** Null when there is nobody, as in the contract. @param instance Empty: the whole project. */
export function accessTo(view: View, project: string, instance = ''): readonly AccessEntry[] | null {
  const certificates = listCertificates(view);
  const entries = ['client', 'metrics'].flatMap((type) =>
    certificates.filter((certificate) => certificate.type === type).flatMap((certificate) => entryOf(certificate, project)),
  );
  for (const { members, roles } of listAuthGroups(view))
    for (const { role } of roles.filter((granted) => isAbout(granted, project, instance)))
      entries.push(...members.map(({ kind, name }) => ({ identifier: name, role, provider: kind })));
  for (const [identifier, owner] of certificateOwners(view))
    for (const { role } of entries.filter((entry) => entry.provider === 'user' && entry.identifier === owner))
      entries.push({ identifier, role, provider: 'tls' });
  const distinct = new Map(entries.map((entry) => [JSON.stringify(entry), entry]));
  return distinct.size === 0 ? null : [...distinct.values()];
}

const isAbout = ({ type, project, name }: AuthRole, wanted: string, instance: string): boolean =>
  type === 'server' || (project === wanted && (type === 'project' || (type === 'instance' && name === instance)));

function entryOf({ fingerprint, type, restricted, projects }: CertificateRecord, project: string): AccessEntry[] {
  if (restricted && !projects.includes(project)) return [];
  const role = type === 'metrics' ? 'view' : restricted ? 'operator' : 'admin';
  return [{ identifier: fingerprint, role, provider: 'tls' }];
}
