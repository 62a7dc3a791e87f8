import type { ReactNode } from 'react';
import { useSession } from '../../api/session.js';
import { Loaded } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { useRoutes } from './ingress.js';
import { RouteButtons } from './route-buttons.js';
import { AddRouteButton } from './route-dialogs.js';
import { CheckStatus, RouteBadges, RouteLink, RouteProblem } from './route-values.js';

interface RoutesCardProps {
  /** One instance, or the services of a stack. */
  readonly instances: readonly string[];
  /** Without routes, the card asks the server nothing. */
  readonly hasRoutes: boolean;
  readonly mayEdit: boolean;
}

export function RoutesCard({ instances, hasRoutes, mayEdit }: RoutesCardProps): ReactNode {
  if (instances.length === 0 || (!hasRoutes && !mayEdit)) return null;
  return (
    <Card title="Routes" actions={mayEdit && <AddRouteButton instances={instances} />}>
      {hasRoutes ? <RouteLines instances={instances} /> : <p className="muted">A route gives a web service a name and HTTPS.</p>}
    </Card>
  );
}

function RouteLines({ instances }: Pick<RoutesCardProps, 'instances'>): ReactNode {
  const query = useRoutes(useSession().project, instances.length === 1 ? instances[0] : undefined);
  return (
    <Loaded query={query}>
      {(routes) =>
        routes
          .filter(({ backends }) => backends.some(({ instance }) => instances.includes(instance)))
          .map((route) => (
            <div key={route.name}>
              <RouteLink url={route.url} />
              {route.options?.redirect && <div className="route-link muted">Redirects to {route.options.redirect}</div>}
              <RouteBadges route={route} />
              <div className="route-line">
                <CheckStatus status={route.status} />
                <RouteButtons route={route} instances={instances} />
              </div>
              <RouteProblem route={route} />
            </div>
          ))
      }
    </Loaded>
  );
}
