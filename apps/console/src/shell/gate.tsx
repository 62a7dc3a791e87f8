import { useQuery } from '@tanstack/react-query';
import { type ReactNode, useEffect, useMemo } from 'react';
import type { AuthSelf } from '@incus/api/access/auth-group.js';
import type { AuthEntitlements } from '@incus/api/access/auth-login.js';
import type { Server } from '@incus/api/server/server.js';
import { hasStatus } from '@incus/client/api-error.js';
import { client, loginProof } from '../api/client.js';
import { followEvents } from '../api/live.js';
import { usePathname, useSearchParameter } from '../api/location.js';
import { queryClient, refreshQueries, SERVER_KEY, useApi } from '../api/queries.js';
import { reloadAllSummaries } from '../api/instance-summaries.js';
import { entitlementsUrl, type Session, SessionContext } from '../api/session.js';
import { LinkLogin, LoginFrame, LoginPage, LogOutButton } from '../pages/login/login-page.js';
import { entityOf } from '../text/entities.js';
import { closeDialog } from '../ui/dialog.js';
import { Button } from '../ui/button.js';
import { Loading, Problem } from '../ui/notice.js';
import { Shell } from './shell.js';

/** For users whose role gives them no events. */
const POLL_MS = 5000;
/** A member without a majority still says who and what is there, so that the console can show what is wrong. */
const EVEN_IF_STALE = { refresh: 'events', allowsStale: true } as const;

/** Shows the login page, or the console with its session. */
export function Gate(): ReactNode {
  return usePathname() === '/login' ? <LinkLogin /> : <Authenticated />;
}

/** @returns Null if the browser is not logged in. */
async function readServer(): Promise<Server | null> {
  const proof = loginProof.get();
  try {
    const { value } = await client.getEvenIfStale<Server>('/1.0');
    return value.auth === 'trusted' ? value : null;
  } catch (error) {
    if (!hasStatus(error, 401)) throw error;
    if (proof === undefined) return null;
    // The login has ended, but the browser may still have a certificate, or another tab may have logged in again.
    if (loginProof.get() === proof) loginProof.clear();
    return readServer();
  }
}

function Authenticated(): ReactNode {
  const { data: server, error } = useQuery({
    queryKey: SERVER_KEY,
    queryFn: readServer,
    meta: { refresh: 'events' },
    refetchInterval: ({ state }) => (state.error === null ? false : POLL_MS),
  });
  useEffect(() => {
    if (server !== null) return;
    closeDialog();
    queryClient.removeQueries({ predicate: ({ queryKey }) => queryKey[0] !== SERVER_KEY[0] && queryKey[0] !== 'login' });
  }, [server]);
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
  if (session === undefined) return <Waiting error={self.error ?? listed.error ?? rights.error} />;
  return (
    <SessionContext value={session}>
      <Live session={session} />
      <Shell />
    </SessionContext>
  );
}

function Live({ session: { project, entitlements } }: { readonly session: Session }): null {
  const scope = entitlements['server']?.includes('can_view_sensitive') ? undefined : project;
  const hasEvents = entitlements['project']?.includes('can_view_events') === true;
  useEffect(() => followEvents(scope), [scope]);
  useEffect(() => {
    if (hasEvents) return undefined;
    const timer = setInterval(() => void (document.hidden || Promise.all([refreshQueries('events'), reloadAllSummaries()])), POLL_MS);
    return () => clearInterval(timer);
  }, [hasEvents]);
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
