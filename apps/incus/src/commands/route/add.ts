import { setTimeout as pause } from 'node:timers/promises';
import { formatRoutes, routeName, routesOf } from '@incus/api/ingress/route-config.js';
import type { Route } from '@incus/api/ingress/route.js';
import { Instances } from '@incus/client/resources/instances.js';
import { requireRoute, type Routes } from '@incus/client/resources/routes.js';
import type { Cli } from '../../cli/cli.js';
import { forSameRequest } from '../../cli/command-scope.js';
import { command } from '../../cli/command.js';
import { boolFlag } from '../../cli/flags.js';
import { withLocalTimes } from '../../output/dates.js';
import { printHints } from '../../output/hint-lines.js';
import { printErrorLine, printLine } from '../../output/stdio.js';
import { defaultPort } from './default-port.js';
import { OPTION_FLAGS, optionsIn } from './option-flags.js';
import { ownerAndRoute } from './route-operands.js';
import { backendsOf, problemsOf } from './route-text.js';

const WAIT_MS = 10_000;
const POLL_MS = 200;

export const add = command({
  name: 'add',
  usage: '[<remote>:][<instance>] <host>[/<prefix>][:<port>]',
  short: 'Serve an instance at a host name',
  long: `Serve an instance at a host name

The port is the one on which the instance serves. The default is the one that its OCI image exposes, or 80, and 443 for TLS.
Instances with the same host and path share the requests. Without an instance, the route is one of the server, and needs --to or --redirect.

For a route that exists, it replaces the options that you give, also all passwords. An empty value or "=false" removes one.
A password and allowed addresses also cover the paths below the route, and stay with its name when the route is removed.

It waits up to ${WAIT_MS / 1000} seconds for the route, and prints what is not in order yet.`,
  example: `incus route add web shop.example.com
    Serve "web" at https://shop.example.com

incus route add api shop.example.com/api:8080
    Send the requests below /api to port 8080 of "api"

incus route add wiki wiki.example.com --allow 203.0.113.0/24 --password ann
    Take only these visitors, and ask for the password of user "ann"

incus route add nas.example.com:5001 --to 192.168.1.10 --backend https
    Serve a device that is no instance`,
  arity: [1, 2],
  flags: { ...OPTION_FLAGS, 'no-wait': boolFlag('Do not wait until the route is in effect') },
  async run({ cli, args, flags, given }) {
    const { client, routes, instance, text } = await ownerAndRoute(cli, args);
    const { config } = instance === '' ? await client.server() : await new Instances(client).get(instance);
    const options = await optionsIn(flags, given);
    const wanted = requireRoute(text, (typed) => defaultPort(config, { ...typed, options }));
    const name = routeName(wanted);
    const isNew = !routesOf(config).some((one) => routeName(one) === name);
    if (instance === '' && isNew && !options.to && !options.redirect)
      throw new Error('Missing instance name. A route of the server needs --to or --redirect');
    await routes.add(instance, formatRoutes([wanted]), { options });
    if (flags['no-wait']) return;
    const route = await awaitRoute(routes, instance, name);
    if (!cli.quiet) report(cli, route);
  },
});

async function awaitRoute(routes: Routes, instance: string, name: string): Promise<Route> {
  for (const untilMs = performance.now() + WAIT_MS; ; await pause(POLL_MS)) {
    const route = (await routes.list({ instance: instance || undefined, route: name, allProjects: instance === '' })).find(
      (one) => one.name === name,
    );
    if (route === undefined)
      throw new Error(`Route "${name}" was added, but ${instance === '' ? 'the server' : `instance "${instance}"`} no longer has it`);
    const { proxy, certificate, backend } = route.checks;
    // The check of a shared route is a warning while its new instance is pending.
    const isJoining = backend.status === 'warning' && route.backends.some((one) => one.instance === instance && !one.online);
    const isPending = isJoining || [proxy, certificate, backend].some(({ status }) => status === 'pending');
    if (!isPending || proxy.status === 'failed' || performance.now() > untilMs) return route;
  }
}

function report(cli: Cli, route: Route): void {
  printLine(`${route.url} -> ${backendsOf(route).join(', ')}`);
  const { allow = 'any' } = route.options ?? {};
  if (route.locked_by !== undefined)
    printErrorLine(`Note: It has the lock of ${route.locked_by.join(' and ')}. To open it, use --allow any`);
  else if (allow === 'private') printErrorLine('Note: It takes only visitors with private addresses. To change that, use --allow');
  const notes = Object.values(route.checks).filter(({ status, x_actions }) => status === 'ok' && x_actions !== undefined);
  for (const { status, message, x_actions = [] } of [...problemsOf(route), ...notes]) {
    printErrorLine(`${status === 'ok' || status === 'pending' ? 'Note' : 'Warning'}: ${withLocalTimes(message)}`);
    printHints(
      x_actions.map((action) => (action.command === undefined ? action : { ...action, command: forSameRequest(action.command, cli) })),
    );
  }
}
