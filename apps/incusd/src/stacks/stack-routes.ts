import { routeName } from '@incus/api/ingress/route-config.js';
import { ingressSettings } from '@incus/api/ingress/settings.js';
import type { ServiceRoutes, StackLayout } from '@incus/api/server/stack.js';
import { readServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import { findStack } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { Caller } from '../core/access/caller.js';
import { mayHandleFiles } from '../projects/stacks/file-rights.js';
import { objectUrl } from '../projects/stacks/object-names.js';
import { serviceNameOf } from '../projects/stacks/stack-layout.js';
import type { Service } from '../projects/stacks/stack-services.js';
import { acceptedRoutesOf, manualRoutesOf, routeNamesOf } from '../projects/stacks/written-routes.js';

export function proxyPortsOf(view: View): Pick<StackLayout, 'proxy'> {
  const settings = ingressSettings(readServerConfig(view));
  if (settings === undefined) return {};
  const { httpPort, httpsPort, addresses, floatingAddress } = settings;
  return { proxy: { http_port: httpPort, https_port: httpsPort, addresses: addresses.concat(floatingAddress ?? []) } };
}

/** The routes that a client must not offer again. */
export function chosenRoutesOf(view: View, caller: Caller, set: string, services: readonly Service[]): ServiceRoutes[] {
  const written = findStack(view, caller.project, set)?.written ?? {};
  const present = services.map(({ object, instance }) => ({
    service: serviceNameOf(instance),
    accepted: acceptedRoutesOf(instance.config),
    manual: manualRoutesOf(instance.config, written[objectUrl(object)]).map(routeName),
  }));
  const down = Object.values(mayHandleFiles(view, caller, set) ? written : {})
    .flatMap(({ protection }) => protection ?? [])
    .filter(({ service }) => !present.some((one) => one.service === service))
    .map(({ service, config, acceptedRoutes = [] }) => ({ service, accepted: acceptedRoutes, manual: routeNamesOf(config) }));
  return [...present, ...down].filter(({ accepted, manual }) => accepted.length + manual.length > 0);
}
