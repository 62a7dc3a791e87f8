import { expect, test } from '@jest/globals';
import { parseCidr, parseIp } from './address.js';
import { hostAddressError } from './host-address.js';

const errorOf = (address: string, network?: string): string | undefined =>
  hostAddressError(parseIp(address)!, network === undefined ? undefined : parseCidr(network));

test.each([
  ['10.0.0.0', '10.0.0.1/24', /network's own address/],
  ['10.0.0.255', '10.0.0.1/24', /broadcast address/],
  ['10.0.3.255', '10.0.0.1/22', /broadcast address/],
  ['10.0.0.127', '10.0.0.1/25', /broadcast address/],
  ['10.0.0.128', '10.0.0.129/25', /network's own address/],
  ['fd00::', 'fd00::1/64', /network's own address/],
  ['0.0.0.0', undefined, /unspecified/],
  ['::', undefined, /unspecified/],
  ['127.0.0.1', undefined, /loopback/],
  ['::1', undefined, /loopback/],
  ['224.0.0.5', undefined, /multicast/],
  ['ff02::1', undefined, /multicast/],
  ['255.255.255.255', undefined, /broadcast/],
])('%s in %s is no host', (address, network, error) => expect(errorOf(address, network)).toMatch(error));

test.each([
  ['10.0.0.255', '10.0.0.1/16'],
  ['10.0.1.0', '10.0.0.1/22'],
  ['10.0.0.1', '10.0.0.1/24'],
  ['10.0.0.0', '10.0.0.1/31'],
  ['10.0.0.255', '10.1.0.1/24'],
  ['fd00::ffff:ffff:ffff:ffff', 'fd00::1/64'],
  ['198.51.100.0', undefined],
])('%s in %s is one', (address, network) => expect(errorOf(address, network)).toBeUndefined());
