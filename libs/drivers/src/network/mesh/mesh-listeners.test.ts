import { expect, test } from '@jest/globals';
import type { BackendStatus } from '../config/mesh-spec.js';
import { listenerLines } from './mesh-listeners.js';
import { meshPlan } from './mesh-plan.js';

function rulesFor(...statuses: BackendStatus[]): string[] {
  const backends = statuses.map((status, at) => ({
    name: `b${at}`,
    description: '',
    target_address: `10.77.0.${at + 2}`,
    target_port: '',
    status,
  }));
  const ports = [{ description: '', protocol: 'tcp', listen_port: '80', target_backend: backends.map(({ name }) => name) }];
  const listeners = { balancers: [{ listenAddress: '192.0.2.1', backends, ports }], localTargets: ['10.77.0.2'] };
  const members = [{ nodeId: 1, hwaddr: '02:49:4d:00:00:01', ipv4: '10.77.0.254', ipv6: null, endpoint: undefined }];
  const spec = {
    id: 1,
    project: 'default',
    name: 'net0',
    config: { 'ipv4.address': '10.77.0.1/24' },
    mesh: { self: 1, members, listeners },
  };
  return [...new Set(listenerLines(meshPlan(spec)).map((line) => line.trim()))];
}

const turnsOf = (...statuses: BackendStatus[]): string[] => rulesFor(...statuses).flatMap((rule) => /dport 80 (.*)/.exec(rule)?.[1] ?? []);

test('backends take equal turns, and offline ones none', () => {
  expect(turnsOf('online', 'offline', 'unknown', 'online')).toEqual([
    'numgen inc mod 3 0 dnat ip to 10.77.0.2',
    'numgen inc mod 2 0 dnat ip to 10.77.0.4',
    'dnat ip to 10.77.0.5',
  ]);
  expect(turnsOf('offline')).toEqual([]);
});

test('the backend of a silent member is used only when no other is left', () => {
  expect(turnsOf('silent', 'online')).toEqual(['dnat ip to 10.77.0.3']);
  expect(turnsOf('silent', 'offline')).toEqual(['dnat ip to 10.77.0.2']);
});

test('only a local target sees the address of a client outside the subnet', () => {
  expect(rulesFor('online').flatMap((rule) => /ct original ip daddr \{ 192.0.2.1 \} (.*)/.exec(rule)?.[1] ?? [])).toEqual([
    'ip daddr { 10.77.0.2 } ip saddr != 10.77.0.0/24 accept',
    'snat ip to 10.77.0.254',
  ]);
});

test('the address of a deleted instance gets connections only when no other backend is left', () => {
  expect(turnsOf('vacant', 'silent')).toEqual(['dnat ip to 10.77.0.3']);
  expect(turnsOf('vacant', 'offline')).toEqual(['dnat ip to 10.77.0.2']);
});
