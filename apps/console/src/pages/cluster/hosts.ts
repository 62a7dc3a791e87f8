import type { UseQueryResult } from '@tanstack/react-query';
import type { ClusterMember } from '@incus/api/cluster/cluster.js';
import type { Server } from '@incus/api/server/server.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { useSession } from '../../api/session.js';
import { sentenceOf } from '../../text/format.js';

/** A member, or a server without a cluster. */
export interface Host extends Pick<ClusterMember, 'server_name' | 'status' | 'message' | 'roles' | 'url' | 'x_release'> {
  readonly isAlone?: true;
}

export const aloneOf = ({ environment }: Server): Host => ({
  server_name: environment.server_name,
  status: 'Online',
  message: '',
  roles: [],
  url: '',
  x_release: environment.x_release ?? environment.server_version,
  isAlone: true,
});

export const memberUrl = (name: string): string => path`/1.0/cluster/members/${name}`;
export const hostPage = ({ isAlone, server_name }: Host): string => (isAlone ? '/cluster' : path`/cluster/${server_name}`);
export const targetOf = ({ isAlone, server_name }: Host): string | undefined => (isAlone ? undefined : server_name);
export const hostUrl = (host: Host, url: string): string => appendQuery(url, { target: targetOf(host) });

/** In its own database, and as the location of its instances, a single server is called `none`. */
export const locationOf = (host: Host): string => targetOf(host) ?? 'none';

export const isWell = ({ status, message }: Host): boolean => status === 'Online' && ['', 'Fully operational'].includes(message);

const ROLE_NAMES: Readonly<Record<string, string>> = {
  'database-leader': 'Leader',
  database: 'Voter',
  'database-standby': 'Stand-by',
  'ovn-chassis': 'OVN chassis',
};

export const rolesOf = ({ roles }: Host): string =>
  roles
    .filter((role) => role !== 'database' || !roles.includes('database-leader'))
    .map((role) => ROLE_NAMES[role] ?? sentenceOf(role))
    .join(', ');

/** Asks nothing on a single server. A member that fails sends no event, so this polls. */
export function useMemberList(): UseQueryResult<ClusterMember[]> {
  const { server_clustered: isClustered } = useSession().server.environment;
  return useApi(isClustered ? '/1.0/cluster/members?recursion=1' : undefined, { everyMs: 5000, allowsStale: true });
}
