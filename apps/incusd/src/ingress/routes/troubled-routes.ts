import type { Route } from '@incus/api/ingress/route.js';

/** Health reports so many hosts whose routes have a problem. */
const HOSTS_MAX = 20;

/** Stopped instances and warnings of DNS are common and may be only notes, so they must not take the places of failed requests. */
function rankOf({ status, checks: { backend, request } }: Route): number {
  if ((request?.status ?? 'ok') !== 'ok') return 0;
  return status === 'failed' || backend.status !== 'ok' ? 1 : 2;
}

/** The routes with a problem that health reports, and checks again at its next call. */
export function troubledRoutes(routes: readonly Route[]): Route[] {
  const unwell = routes.filter(({ status }) => status !== 'ok').sort((a, b) => rankOf(a) - rankOf(b));
  const hosts = [...new Set(unwell.map(({ host }) => host))].slice(0, HOSTS_MAX);
  return unwell.filter(({ host }) => hosts.includes(host));
}
