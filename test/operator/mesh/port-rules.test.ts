import { expect, test } from '@jest/globals';
import type { Port } from './mesh-view.js';
import { changedAddresses, portProblems } from './port-rules.js';

const NIC = { network: 'net', member: 'm1', instance: 'team/web', device: 'eth0', host: 'web.team', hwaddr: '10:66:6a:00:00:01' };
const PORT: Port = { ...NIC, networkId: 1, ipv4: '10.0.0.2', ipv6: 'fd42::2' };
const OWN: Port = { ...PORT, instance: null, device: '', host: '', ipv4: '10.0.0.254', ipv6: 'fd42::fe' };
const problemsOf = (...ports: Port[]): string[] => portProblems({ networks: ['net'], nics: [{ ...NIC, isRunning: false }], ports }, ['m1']);

test('the operator notices a missing, a misplaced and a second port, and a shared address', () => {
  expect(problemsOf(PORT, OWN)).toEqual([]);
  expect(problemsOf(PORT)).toEqual(['a port is missing: net on m1']);
  expect(problemsOf({ ...PORT, member: 'm2' }, OWN).join()).toMatch(/missing.* on m1 .*left over.* on m2 /);
  expect(problemsOf(PORT, OWN, { ...PORT, ipv4: '10.0.0.3', ipv6: 'fd42::3' }).join()).toMatch(/^a port is left over/);
  expect(problemsOf(PORT, { ...OWN, ipv4: PORT.ipv4 })).toEqual(['two ports have 10.0.0.2']);
});

test('the operator notices an address that changes in a rename, a restore or an outage', () => {
  const [renamed, readdressed] = [{ instance: 'team/db' }, { ipv4: '10.0.0.3' }];
  expect(changedAddresses([PORT], [{ ...PORT, ...renamed }], ['rename'])).toEqual([]);
  expect(changedAddresses([PORT], [{ ...PORT, ...renamed, ...readdressed }], ['rename'])).toContain('an address is missing: 10.0.0.2');
  for (const kinds of [['restore'], []]) expect(changedAddresses([PORT], [{ ...PORT, ...readdressed }], kinds)).not.toEqual([]);
});
