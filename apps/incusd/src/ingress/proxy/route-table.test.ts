import { expect, test } from '@jest/globals';
import type { RouteBackendState } from '@incus/db/repositories/ingress/proxies.repository.js';
import { type RouteFacts, routeTable } from './route-table.js';

const RELAY = { kind: 'member', address: '10.0.0.2', port: 443 } as const;
const LOCAL = { kind: 'instance', address: '10.1.0.1', port: 80 } as const;

/** One route, with instance N on member N, as member 1 sees it. */
function facts(states: readonly RouteBackendState[], { isDoubtful = false, projectId = 1 } = {}): RouteFacts {
  const backends = states.map((state, at) => ({ instanceId: at + 1, nodeId: at + 1, port: 80, state, address: `10.1.0.${at + 1}` }));
  const claims = backends.map((backend) => ({
    ...backend,
    host: 'a.lan',
    path: '/',
    instance: 'web',
    project: 'p',
    projectId,
    options: {},
  }));
  return {
    self: 1,
    claims,
    backends,
    relays: new Map([[2, { target: RELAY, isDoubtful }]]),
    policy: { privateDomains: [], httpsPort: 443 },
    verifiesTargets: true,
    console: undefined,
  };
}

test('a silent member gets requests only while no other has a backend', () => {
  const targetsOf = (given: RouteFacts): unknown => routeTable(given, [], 0)[0]?.targets;
  expect(targetsOf(facts(['online', 'online']))).toEqual([LOCAL, RELAY]);
  expect(targetsOf(facts(['online', 'online'], { isDoubtful: true }))).toEqual([LOCAL]);
  expect(targetsOf(facts(['unhealthy', 'online'], { isDoubtful: true }))).toEqual([RELAY]);
});

test('requests wait after a change, and not for an instance that has long been stopped', () => {
  const stopped = routeTable(facts(['stopped']), routeTable(facts(['online']), [], 0), 1_000);
  expect(routeTable(facts(['stopped']), stopped, 9_000)).toMatchObject([{ waitsUntilMs: 16_000, lastResort: undefined }]);
  expect(routeTable(facts(['closed']), stopped, 9_000)).toMatchObject([{ waitsUntilMs: 24_000, lastResort: LOCAL }]);
  expect(routeTable(facts(['stopped']), [], 9_000)).toMatchObject([{ waitsUntilMs: 0 }]);
});

test('after a move, the address that the former member has reported is not used', () => {
  const before = facts(['stopped', 'online']);
  const moved = { ...before, claims: before.claims.map((claim) => ({ ...claim, nodeId: 1 })) };
  expect(routeTable(moved, [], 0)).toMatchObject([{ targets: [], waitsUntilMs: 15_000 }]);
});

test('a name that passes to a different project gets a new ID, and so new counters', () => {
  const before = routeTable(facts(['online']), [], 0);
  expect(routeTable(facts(['online'], { projectId: 2 }), before, 0)[0]?.id).not.toBe(before[0]?.id);
});

test('a target outside the cluster that speaks TLS gets no request without a pin', () => {
  const targetsAt = (to: string): unknown => {
    const given = facts(['online']);
    const claims = given.claims.map((claim) => ({ ...claim, instanceId: 0, options: { to, backend: 'https' } }));
    return routeTable({ ...given, claims }, [], 0)[0]?.targets.length;
  };
  expect(['192.0.2.9', '127.0.0.1'].map(targetsAt)).toEqual([0, 1]);
});
