import { Pencil, ScrollText, Trash2 } from 'lucide-react';
import type { ReactNode } from 'react';
import type { Route } from '@incus/api/ingress/route.js';
import { notifyOfError } from '../../api/notifications.js';
import { useMay } from '../../api/session.js';
import { Button } from '../../ui/button.js';
import { openDialog } from '../../ui/dialog.js';
import { holdersOf, SERVER } from './ingress.js';
import { RouteChecks } from './route-checks.js';
import { openEditRoute, RemoveRoute } from './route-dialogs.js';
import { RouteLog } from './route-log.js';

/** @param instances Those whose page shows the route. */
export function RouteButtons({ route, instances }: { readonly route: Route; readonly instances?: readonly string[] }): ReactNode {
  const { name, project } = route;
  const holders = holdersOf(route, instances);
  const may = useMay(instances?.length === 1 ? `instance/${instances[0]}` : undefined, project);
  const mayEdit = may(holders.includes(SERVER) ? 'server' : 'instance', 'can_edit');
  const edit = (): void => void openEditRoute(route, holders).catch(notifyOfError);
  const remove = (): void => openDialog(<RemoveRoute route={route} holders={holders} />);
  return (
    <span className="route-buttons">
      <Button isSmall aria-label={`Checks of ${name}`} onClick={() => openDialog(<RouteChecks name={name} project={project} />)}>
        Checks
      </Button>
      <Button isSmall tone="quiet" icon={ScrollText} aria-label={`Log of ${name}`} onClick={() => openDialog(<RouteLog route={route} />)} />
      {mayEdit && <Button isSmall tone="quiet" icon={Pencil} aria-label={`Edit ${name}`} onClick={edit} />}
      {mayEdit && <Button isSmall tone="quiet" icon={Trash2} aria-label={`Remove ${name}`} onClick={remove} />}
    </span>
  );
}
