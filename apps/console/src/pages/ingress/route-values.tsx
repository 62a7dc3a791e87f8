import { ExternalLink, Lock } from 'lucide-react';
import type { ReactNode } from 'react';
import { CONSOLE_TARGET, givenOptions } from '@incus/api/ingress/route-options.js';
import { listItemsOf } from '@incus/api/ingress/value-parts.js';
import type { Route, RouteStatus } from '@incus/api/ingress/route.js';
import { joinHostPort } from '@incus/base/host-port.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { useSession } from '../../api/session.js';
import { forConsole } from '../../text/messages.js';
import { Link } from '../../ui/link.js';
import { Badge, Status, type Tone } from '../../ui/values.js';
import { SERVER } from './ingress.js';

const STATUSES: Readonly<Record<RouteStatus, { readonly status: string; readonly tone: Tone }>> = {
  ok: { status: 'OK', tone: 'good' },
  pending: { status: 'Pending', tone: 'info' },
  warning: { status: 'Warning', tone: 'warning' },
  failed: { status: 'Failed', tone: 'bad' },
};

export const CheckStatus = ({ status }: { readonly status: RouteStatus }): ReactNode => <Status {...STATUSES[status]} />;

/** The message of the worst check. */
export function RouteProblem({ route: { status, checks } }: { readonly route: Route }): ReactNode {
  const worst = Object.values(checks).find((check) => check.status === status && status !== 'ok');
  return worst && <div className="muted">{forConsole(worst.message)}</div>;
}

function visitorsLock(allow: string | undefined): string | undefined {
  const visitors = listItemsOf(allow);
  if (visitors.length === 0 || visitors.includes('any')) return undefined;
  return visitors.join() === 'private' ? 'Private addresses' : 'Listed addresses';
}

/** Who may visit, and what the proxy does differently. */
export function RouteBadges({ route: { options = {}, locked_by: lockedBy } }: { readonly route: Route }): ReactNode {
  const given = givenOptions(options);
  const locks = [
    { label: visitorsLock(options.allow), title: options.allow },
    { label: options.password && 'Password', title: `Users: ${options.password}` },
  ].filter(({ label }) => label);
  const others = [given.includes('passthrough') && 'TLS passthrough', given.includes('plain_http') && 'Plain HTTP'].filter(Boolean);
  if (locks.length + others.length === 0) return null;
  return (
    <div className="route-badges">
      {locks.map(({ label, title }) => (
        <span key={label} title={title}>
          <Badge tone="info">
            <Lock aria-hidden />
            {label}
          </Badge>
        </span>
      ))}
      {lockedBy && <span className="muted">by {lockedBy.join(', ')}</span>}
      {others.map((label) => (
        <Badge key={String(label)}>{label}</Badge>
      ))}
    </div>
  );
}

export function RouteTargets({ route: { backends, project, options: { redirect, to } = {} } }: { readonly route: Route }): ReactNode {
  return (
    <>
      {redirect && <div className="route-link">Redirects to {redirect}</div>}
      {backends.map(({ instance, address, port }) =>
        instance === SERVER ? (
          !redirect && <div key={instance}>{to === CONSOLE_TARGET ? 'This console' : joinHostPort(address, port)}</div>
        ) : (
          <div key={instance}>
            <Link to={appendQuery(path`/instances/${instance}`, { project })}>{instance}</Link>
            {!redirect && `:${port}`}
          </div>
        ),
      )}
    </>
  );
}

export function RouteLink({ url }: { readonly url: string }): ReactNode {
  const label = url.replace(/^https:\/\/|\/$/g, '');
  // Browsers send cookies to every port of a host, so a tenant's service would get those of SSO.
  const getsCookies = useSession().server.auth_user_method === 'oidc' && label.split(/[:/]/)[0] === location.hostname;
  if (/^\*(:|$)/.test(label)) return <span className="route-link">All other names</span>;
  if (getsCookies || label.startsWith('*')) return <span className="route-link">{label}</span>;
  return (
    <a className="route-link" href={url} target="_blank" rel="noreferrer">
      {label}
      <ExternalLink aria-hidden />
    </a>
  );
}
