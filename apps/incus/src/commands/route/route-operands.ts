import { coversHost, routeName } from '@incus/api/ingress/route-config.js';
import type { Route } from '@incus/api/ingress/route.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { requireRoute, Routes } from '@incus/client/resources/routes.js';
import type { Cli } from '../../cli/cli.js';

interface Operands {
  readonly client: IncusClient;
  readonly routes: Routes;
  readonly instance: string;
  readonly text: string;
}

/** Reads `[REMOTE:][INSTANCE] ROUTE`. Without an instance, the route is one of the server. */
export async function ownerAndRoute(cli: Cli, args: readonly string[]): Promise<Operands> {
  const { client, name } = await cli.resource(args.length > 1 ? args[0]! : '');
  return { client, routes: new Routes(client), instance: name, text: args.at(-1)! };
}

/** Reads `[REMOTE:]ROUTE`, also as a URL or as a host below a wildcard. */
export async function namedRoute(cli: Cli, operand: string): Promise<{ routes: Routes; route: Route }> {
  // The colons of a URL would be read as that of a remote.
  const { client, name } = await cli.resource(operand.replace(/https?:\/\//i, '').replace(/:\d+(?=\/|$)/, ''));
  const wanted = routeName(requireRoute(name));
  const routes = new Routes(client);
  const all = await routes.list({ route: wanted });
  const route =
    all.find((one) => one.name === wanted) ?? all.find((one) => one.host === wanted) ?? all.find((one) => coversHost(one.host, wanted));
  if (route === undefined) throw new Error(`Route "${wanted}" not found. "incus route list --all-projects" shows all`);
  return { routes, route };
}
