import { useQuery } from '@tanstack/react-query';
import { type ReactNode, useEffect, useMemo } from 'react';
import type { AuthSelf } from '@incus/api/access/auth-group.js';
import type { AuthEntitlements } from '@incus/api/access/auth-login.js';
import type { Server } from '@incus/api/server/server.js';
import { useCell } from '../api/cell.js';
import { areEventsBlocked, followEvents } from '../api/live.js';
import { usePathname, useSearchParameter } from '../api/location.js';
import { claimPage, hasLoginEnded, loginProof, readServer } from '../api/login.js';
import { queryClient, refreshQueries, SERVER_KEY, useApi } from '../api/queries.js';
import { reloadAllSummaries } from '../api/instance-summaries.js';
import { prefetchScripts } from '../api/scripts.js';
import { entitlementsUrl, type Session, SessionContext } from '../api/session.js';
import { LinkLogin, LoginFrame, LoginPage, LogOutButton } from '../pages/login/login-page.js';
import { entityOf } from '../text/entities.js';
import { Button } from '../ui/button.js';
import { Loading, Problem } from '../ui/notice.js';
import { LoginAgain } from './login-again.js';
import { Shell } from './shell.js';

/** While there are no events. */
const POLL_MS = 5000;
/** The first view has the network and the CPU for itself for this long. */
const PREFETCH_DELAY_MS = 1500;
/** A member without a majority still says who and what is there, so that the console can show what is wrong. */
const EVEN_IF_STALE = { refresh: 'events', allowsStale: true } as const;

/** Shows the login page, or the console with its session. */
export function Gate(): ReactNode {
  return usePathname() === '/login' ? <LinkLogin /> : <Authenticated />;
}

function Authenticated(): ReactNode {
  const hasEnded = useCell(hasLoginEnded);
  const {
    data: server,
    error,
    refetch,
  } = useQuery({
    queryKey: SERVER_KEY,
    // After the end of a login the console stays, below the login page.
    queryFn: async () => (await readServer()) ?? (hasLoginEnded.get() ? queryClient.getQueryData<Server>(SERVER_KEY) : null) ?? null,
    meta: { refresh: 'events' },
    // A login by SSO in a different tab leaves no sign in this one.
    refetchInterval: ({ state }) => (state.error === null && !hasEnded ? false : POLL_MS),
  });
  useEffect(() => loginProof.watch(() => void refetch()), [refetch]);
  if (server === undefined) return <Waiting error={error} />;
  return server === null ? <LoginPage /> : <WithSession server={server} />;
}

function WithSession({ server }: { readonly server: Server }): ReactNode {
  const [asked] = useSearchParameter('project');
  const self = useApi<AuthSelf>('/1.0/x-auth/self', EVEN_IF_STALE);
  const listed = useApi<string[]>('/1.0/projects', EVEN_IF_STALE);
  const projects = useMemo(() => {
    // A role on a single object does not let its holder view the project.
    const ofRoles = (self.data?.roles ?? []).map((role) => role.project).filter(Boolean);
    return [...new Set([...(listed.data ?? []).map((url) => entityOf(url).name), ...ofRoles])].toSorted();
  }, [listed.data, self.data]);
  const project = asked || (projects.includes('default') ? 'default' : (projects[0] ?? 'default'));
  const rights = useApi<AuthEntitlements>(entitlementsUrl(project), { ...EVEN_IF_STALE, keepsPrevious: true });
  const session = useMemo<Session | undefined>(
    () => self.data && listed.data && rights.data && { server, self: self.data, project, projects, entitlements: rights.data },
    [server, self.data, listed.data, project, projects, rights.data],
  );
  const [hasEnded, user] = [useCell(hasLoginEnded), self.data?.id];
  useEffect(() => void (user !== undefined && claimPage(user)), [user]);
  if (session === undefined) return hasEnded ? <LoginPage /> : <Waiting error={self.error ?? listed.error ?? rights.error} />;
  return (
    <SessionContext value={session}>
      {hasEnded ? <LoginAgain user={session.self.id} /> : <Live session={session} />}
      <Shell />
    </SessionContext>
  );
}

function Live({ session: { project, entitlements } }: { readonly session: Session }): null {
  const scope = entitlements['server']?.includes('can_view_sensitive') ? undefined : project;
  const hasEvents = entitlements['project']?.includes('can_view_events') === true;
  const isLive = !useCell(areEventsBlocked) && hasEvents;
  useEffect(() => followEvents(scope), [scope]);
  useEffect(() => {
    const timer = setTimeout(() => void prefetchScripts(), PREFETCH_DELAY_MS);
    return () => clearTimeout(timer);
  }, []);
  useEffect(() => {
    if (isLive) return undefined;
    const timer = setInterval(() => void (document.hidden || Promise.all([refreshQueries('events'), reloadAllSummaries()])), POLL_MS);
    return () => clearInterval(timer);
  }, [isLive]);
  return null;
}

function Waiting({ error }: { readonly error: Error | null }): ReactNode {
  if (error === null) return <Loading />;
  return (
    <LoginFrame title="The console cannot start">
      <Problem error={error} />
      <div className="row">
        <Button tone="primary" onClick={() => location.assign('/ui/')}>
          Start again
        </Button>
        <LogOutButton />
      </div>
    </LoginFrame>
  );
}
