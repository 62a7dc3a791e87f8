import { expect, test } from '@jest/globals';
import { parseRoutes, routeName } from '@incus/api/ingress/route-config.js';
import type { RouteOptions } from '@incus/api/ingress/route-options.js';
import type { RouteClaim } from '@incus/db/repositories/ingress/routes.repository.js';
import { RouteRows } from './route-rows.js';

const LOCK = { allow: '192.0.2.1' };

function claim(name: string, instanceId: number, options: RouteOptions = {}): RouteClaim {
  return { ...parseRoutes(name)[0]!, port: 80, options, instanceId, instance: 'web', projectId: 1, project: 'p', nodeId: 1 };
}

function served(claims: readonly RouteClaim[], keptName: string, projectId = 1): string[] {
  const rows = new RouteRows();
  for (const one of claims) rows.setInstance(one.instanceId, { claims: [one], backends: [] });
  const { host, path } = parseRoutes(keptName)[0]!;
  rows.setKeptLocks(host, [{ host, path, options: LOCK, projectId, project: 'p', isRemoved: true, isOfServer: false }]);
  return rows.servedClaimsOf(host).map((one) => `${routeName(one)} ${one.instanceId} ${one.options.allow ?? 'open'}`);
}

test('a path stays locked when the route of its host gets its requests', () => {
  expect(served([claim('a.test', 1)], 'a.test/admin')).toEqual(['a.test 1 open', 'a.test/admin 1 192.0.2.1']);
});

test('a host stays locked when the routes of its wildcard get its requests', () => {
  const claims = [claim('*.a.test', 1, { allow: 'any' }), claim('*.a.test/api', 2)];
  expect(served(claims, 'x.a.test')).toEqual(['x.a.test 1 192.0.2.1', 'x.a.test/api 2 192.0.2.1']);
});

test('the lock of a different project has no effect', () => {
  expect(served([claim('a.test/api', 1)], 'a.test', 2)).toEqual(['a.test/api 1 open']);
});

test('a new lock of a wildcard makes its hosts due, and a change of its backends does not', () => {
  const rows = new RouteRows();
  rows.setInstance(1, { claims: [claim('x.a.test', 1)], backends: [] });
  const setWildcard = (): string[] => rows.setInstance(2, { claims: [claim('*.a.test', 2, LOCK)], backends: [] });
  expect(setWildcard()).toContain('x.a.test');
  expect(setWildcard()).not.toContain('x.a.test');
});
