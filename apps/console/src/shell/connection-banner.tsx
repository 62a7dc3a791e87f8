import { type ReactNode, useEffect, useRef } from 'react';
import { path } from '@incus/client/calls.js';
import { useCell } from '../api/cell.js';
import { areEventsBlocked, isReachable } from '../api/live.js';
import { usePathname } from '../api/location.js';
import { refreshQueries } from '../api/queries.js';
import { useMay, useMembers, useSession } from '../api/session.js';
import { isSilent } from '../text/members.js';
import { Link, ManualLink } from '../ui/link.js';
import { Notice } from '../ui/notice.js';

const NAMED_MAX = 5;

/** Says when the member that serves this page does not answer, or when others do not. */
export function ConnectionBanner(): ReactNode {
  const { server_name: name } = useSession().server.environment;
  const others = useMembers().filter(({ server_name }) => server_name !== name);
  const silent = others.filter(isSilent).map(({ server_name }) => server_name);
  useRefreshAtChange(silent.join());
  // These pages say it themselves.
  const isSaid = /^\/(cluster|upgrade|$)/.test(usePathname());
  const alternatives = others.filter((member) => !isSilent(member) && member.url.startsWith('https://'));
  const [answers, isBlocked, may] = [useCell(isReachable), useCell(areEventsBlocked), useMay()];
  return (
    <div className="connection-banner" role="status">
      {answers && isBlocked && may('project', 'can_view_events') && (
        <Notice tone="warning" action={<ManualLink page="access/reverse-proxy" />}>
          <strong>Live updates are off.</strong> Websockets do not reach the server, so pages are read again every 5 seconds, and terminals
          and screens do not work. A reverse proxy must pass on websockets.
        </Notice>
      )}
      {answers ? (
        silent.length > 0 &&
        !isSaid && (
          <Notice tone="warning">
            <strong>Not all members can be reached.</strong> Their instances have the status Error, and cannot be changed:
            {silent.slice(0, NAMED_MAX).map((member) => (
              <Link key={member} className="other-member" to={path`/cluster/${member}`}>
                {member}
              </Link>
            ))}
            {silent.length > NAMED_MAX && ` and ${silent.length - NAMED_MAX} more`}
          </Notice>
        )
      ) : (
        <Notice tone="warning">
          <strong>{name} does not answer.</strong> This page shows what was known before, and continues when the server is back.
          {alternatives.length > 0 && ' You can also log in at another member:'}
          {alternatives.slice(0, NAMED_MAX).map(({ server_name, url }) => (
            <a key={server_name} className="other-member" href={`${url}${location.pathname}${location.search}`}>
              {server_name}
            </a>
          ))}
        </Notice>
      )}
    </div>
  );
}

/** A member that fails or returns sends no event, but changes what most pages show. */
function useRefreshAtChange(silent: string): void {
  const known = useRef(silent);
  useEffect(() => {
    if (known.current !== silent) void refreshQueries('actions');
    known.current = silent;
  }, [silent]);
}
