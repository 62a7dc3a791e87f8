import { expect, test } from '@jest/globals';
import { messageOf } from '@incus/base/fault.js';
import { parseCidr } from '@incus/drivers/network/addresses/ip-address.js';
import { routedCheck } from './uplink-choice.js';

const UPLINK = {
  name: 'up',
  config: { 'ipv4.gateway': '192.0.2.1/24', 'ipv4.routes': '10.0.0.0/24, 10.0.1.0/24, 10.1.0.0/16', 'ipv6.routes': '2001:db8::/48' },
};
const RESTRICTED = { restricted: 'true', 'restricted.networks.subnets': 'up:10.1.1.0/24, other:10.0.0.0/24' };

function errorOf(config: Record<string, string>, text: string): string {
  const subnet = parseCidr(text);
  if (subnet === undefined) throw new Error(`Invalid subnet ${text}`);
  try {
    routedCheck(UPLINK, { config })(subnet);
    return '';
  } catch (error) {
    return messageOf(error);
  }
}

test.each(['10.0.1.0/24', '10.1.200.7/32', '2001:db8:0:1::/64', '192.0.2.128/25'])('%s is routed by the uplink', (subnet) => {
  expect(errorOf({}, subnet)).toBe('');
});

test.each([
  ['10.0.0.0/23', 'in its routes', {}],
  ['10.2.0.0/24', 'in its routes', {}],
  ['::a00:0/120', 'in its routes', {}],
  ['192.0.2.0/23', 'in its routes', {}],
  ['192.0.2.0/25', 'would mask the uplink gateway', {}],
  ['10.0.0.0/24', 'in its restricted uplink subnets', RESTRICTED],
  ['192.0.2.77/32', 'add up:192.0.2.77/32 to restricted.networks.subnets', { restricted: 'true' }],
])('%s is refused: %s', (subnet, reason, project) => {
  expect(errorOf(project, subnet)).toContain(reason);
});

test('a restricted project may use a part of its subnets', () => {
  expect(errorOf(RESTRICTED, '10.1.1.128/25')).toBe('');
});
