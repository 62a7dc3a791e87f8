import type { UseQueryResult } from '@tanstack/react-query';
import type { AuthGroup, AuthIdentity } from '@incus/api/access/auth-group.js';
import { path } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { useMay, useSession } from '../../api/session.js';

export const groupUrl = (name: string): string => path`/1.0/x-auth/groups/${name}`;
export const groupPage = (name: string): string => path`/access/groups/${name}`;

export const useGroups = (): UseQueryResult<AuthGroup[]> =>
  useApi(useMay()('server', 'can_edit') ? '/1.0/x-auth/groups?recursion=1' : undefined);

/** None for those who may not list them. */
export const useIdentities = (): readonly AuthIdentity[] =>
  useApi<AuthIdentity[]>(useMay()('server', 'can_edit') ? '/1.0/x-auth/identities' : undefined).data ?? [];

/** Shows a certificate by its name, or else by the start of its fingerprint. */
export function useIdentityName(): (id: string) => string {
  const identities = useIdentities();
  return (id) => {
    if (!id.startsWith('tls/')) return id;
    const name = identities.find((identity) => identity.id === id)?.name;
    return `${id.slice(0, 16)}${name ? ` (${name})` : ''}`;
  };
}

/** The identity that owns the user's logins and passkeys. Those of a user of the Unix socket belong to `admin/NAME`. */
export const useOwnIdentity = (): string => useSession().self.id.replace(/^unix\//, 'admin/');

/** The issuer decides the access of OIDC users, and tokens are for programs. */
export const canHaveLogins = (id: string): boolean => !/^(oidc|token)\//.test(id);

export const KINDS: Readonly<Record<string, string>> = {
  user: 'Person with a login link or passkey',
  oidc: 'OIDC user',
  claim: 'Group at the OIDC issuer',
  tls: 'Client certificate',
  token: 'API token',
};
