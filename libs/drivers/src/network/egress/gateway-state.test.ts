import { expect, test } from '@jest/globals';
import type { Grant } from '@incus/api/projects/project-reach.js';
import type { EgressGuest } from '../config/egress-spec.js';
import { refusalOf } from './destinations.js';
import { gatewayState } from './gateway-state.js';

const [NEIGHBOUR, MIRROR, SITE] = ['198.51.100.9', '192.168.7.9', '203.0.113.9'];
const GUEST: EgressGuest = {
  id: '00000001',
  projectId: 2,
  instanceKey: 'team_web',
  device: 'eth0',
  hostName: 'veth0',
  hwaddr: '02:00:00:00:00:02',
  address: '10.0.0.2',
  bridge: 'br0',
  bridgeHwaddr: '02:00:00:00:00:01',
  subnet: '10.0.0.1/24',
  allow: [NEIGHBOUR, MIRROR, SITE].map((name) => ({ name, port: 443 })),
  reachable: { 443: ['0.0.0.0/0'] },
};

/** @param grants Undefined for a project that is not restricted. */
function reached(grants: readonly Grant[] | undefined): string[] {
  const state = gatewayState([GUEST], {
    nameservers: ['127.0.0.1'],
    ownSubnets: ['198.51.100.1/32'],
    internal: [{ name: MIRROR, port: 443 }],
    ceilings: new Map(),
    lans: ['198.51.100.1/24', '192.168.7.1/24', '2001:db8::1/64'],
    closedProjects: new Map(grants && [[GUEST.projectId, grants]]),
    instances: new Map(),
  });
  return GUEST.allow.flatMap((rule) => (refusalOf(state, state.guests[0]!, { ...rule, address: rule.name }) ? [] : rule.name));
}

test('the list of a restricted project opens a LAN with public addresses only by a grant', () => {
  expect(reached([])).toEqual([MIRROR, SITE]);
  expect(reached([{ addresses: NEIGHBOUR, port: 22 }])).toEqual([MIRROR, SITE]);
  expect(reached([{ addresses: NEIGHBOUR, port: 443 }])).toContain(NEIGHBOUR);
  expect(reached([{ addresses: '198.51.100.0/24', port: undefined }])).toContain(NEIGHBOUR);
  expect(reached(undefined)).toContain(NEIGHBOUR);
});
