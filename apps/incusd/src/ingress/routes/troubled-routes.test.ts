import { expect, test } from '@jest/globals';
import type { Route } from '@incus/api/ingress/route.js';
import { troubledRoutes } from './troubled-routes.js';

const OK = { status: 'ok', message: '' } as const;

function routeOf(host: string, check: keyof Route['checks'], status: Route['status']): Route {
  const checks = { proxy: OK, dns: OK, certificate: OK, backend: OK, [check]: { status, message: '' } };
  return { name: host, host, path: '', project: 'default', url: '', backends: [], status, checks };
}

test('routes of stopped instances do not hide a failed request, and warnings of DNS hide neither', () => {
  const many = (check: 'dns' | 'backend', status: Route['status']): Route[] =>
    Array.from({ length: 30 }, (_unused, at) => routeOf(`${check}${at}`, check, status));
  const last = [routeOf('well', 'request', 'ok'), routeOf('shop', 'request', 'failed')];
  const hosts = troubledRoutes([...many('dns', 'warning'), ...many('backend', 'failed'), ...last]).map(({ host }) => host);
  expect(hosts).toEqual(['shop', ...Array.from({ length: 19 }, (_unused, at) => `backend${at}`)]);
});
