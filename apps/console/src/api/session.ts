import { createContext, useCallback, useContext } from 'react';
import type { AuthSelf } from '@incus/api/access/auth-group.js';
import type { AuthEntitlements } from '@incus/api/access/auth-login.js';
import type { ClusterMember } from '@incus/api/cluster/cluster.js';
import type { Project } from '@incus/api/projects/project.js';
import type { Server } from '@incus/api/server/server.js';
import { appendQuery, type Query } from '@incus/client/calls.js';
import { useApi } from './queries.js';

/** What every page can rely on once the user is logged in. */
export interface Session {
  readonly server: Server;
  readonly self: AuthSelf;
  /** The name of the current project. */
  readonly project: string;
  /** The names of the projects that the user may view. */
  readonly projects: readonly Project['name'][];
  /** On the server, and on all objects of the current project. */
  readonly entitlements: AuthEntitlements;
}

export const SessionContext = createContext<Session | undefined>(undefined);

export function useSession(): Session {
  const session = useContext(SessionContext);
  if (session === undefined) throw new Error('This page needs a login');
  return session;
}

/** Makes URLs of the API in the current project: `inProject('/1.0/networks', { recursion: 1 })`. */
export function useProjectUrl(): (url: string, query?: Query) => string {
  const { project } = useSession();
  return useCallback((url, query) => appendQuery(url, { ...query, project }), [project]);
}

/** Whether the user has an entitlement, such as `may('instance', 'can_exec')`. The server checks again. */
export type May = (type: string, entitlement: string) => boolean;

export const entitlementsUrl = (project: string, object?: string): string =>
  appendQuery('/1.0/x-auth/self/entitlements', { project, object });

/** @param object Such as `instance/web`, so that a role on this one object counts. @param project If not the current one. */
export function useMay(object?: string, project?: string): May {
  const session = useSession();
  const isCurrent = project === undefined || project === session.project;
  const isAdministrator = session.entitlements['server']?.includes('can_edit') === true;
  const url = (object === undefined && isCurrent) || isAdministrator ? undefined : entitlementsUrl(project ?? session.project, object);
  const { data = isCurrent || isAdministrator ? session.entitlements : {} } = useApi<AuthEntitlements>(url, { refresh: 'actions' });
  return useCallback((type, entitlement) => data[type]?.includes(entitlement) === true, [data]);
}

const NO_MEMBERS: readonly ClusterMember[] = [];

/** The members of the cluster; none on a single server, or while they load. A member that fails sends no event, so this polls. */
export function useMembers(): readonly ClusterMember[] {
  const { server_clustered: isClustered } = useSession().server.environment;
  return (
    useApi<ClusterMember[]>(isClustered ? '/1.0/cluster/members?recursion=1' : undefined, { everyMs: 5000, allowsStale: true }).data ??
    NO_MEMBERS
  );
}
