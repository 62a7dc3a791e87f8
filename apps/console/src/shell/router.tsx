import { createRootRoute, createRoute, createRouter, lazyRouteComponent } from '@tanstack/react-router';
import { BASE } from '../api/location.js';
import { routes as access } from '../pages/access/routes.js';
import { routes as activity } from '../pages/activity/routes.js';
import { routes as stacks } from '../pages/stacks/routes.js';
import { routes as backups } from '../pages/backups/routes.js';
import { routes as cluster } from '../pages/cluster/routes.js';
import { routes as images } from '../pages/images/routes.js';
import { routes as ingress } from '../pages/ingress/routes.js';
import { routes as instances } from '../pages/instances/routes.js';
import { routes as networks } from '../pages/networks/routes.js';
import { routes as overview } from '../pages/overview/routes.js';
import { routes as profiles } from '../pages/profiles/routes.js';
import { routes as projects } from '../pages/projects/routes.js';
import { routes as protection } from '../pages/protection/routes.js';
import { routes as replication } from '../pages/replication/routes.js';
import { routes as settings } from '../pages/settings/routes.js';
import { routes as setup } from '../pages/setup/routes.js';
import { routes as storage } from '../pages/storage/routes.js';
import { componentScript } from '../ui/lazy.js';
import { Loading } from '../ui/notice.js';
import { Broken, NotFound } from './failures.js';
import { Gate } from './gate.js';

const PAGES = [
  overview,
  setup,
  instances,
  stacks,
  cluster,
  replication,
  storage,
  backups,
  protection,
  networks,
  ingress,
  images,
  profiles,
  projects,
  access,
  activity,
  settings,
].flat();

const root = createRootRoute({
  component: Gate,
  notFoundComponent: NotFound,
  // Without it, `remountDeps` gets no query.
  validateSearch: (search: Record<string, unknown>) => search,
});

const pages = PAGES.map(({ path, load }) =>
  createRoute({
    getParentRoute: () => root,
    path,
    component: lazyRouteComponent(componentScript(load)),
    // A page starts afresh for another object or project, so that no draft or selection is applied to the wrong one.
    remountDeps: ({ params, search }: { params: object; search: Record<string, unknown> }) => [
      { ...params, tab: '' },
      search['project'],
      search['target'],
    ],
  }),
);

export const router = createRouter({
  routeTree: root.addChildren(pages),
  basepath: BASE,
  // The default reads values as JSON, and would turn a project called `1e3` into a number.
  parseSearch: (text) => Object.fromEntries(new URLSearchParams(text)),
  stringifySearch: (search) => (Object.keys(search).length === 0 ? '' : `?${new URLSearchParams(search).toString()}`),
  defaultPendingComponent: Loading,
  defaultPendingMinMs: 0,
  defaultErrorComponent: Broken,
});
