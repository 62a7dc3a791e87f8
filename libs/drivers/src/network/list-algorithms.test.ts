import { expect } from '@jest/globals';
import { isIP } from 'node:net';
import { parseNumberRanges } from '@incus/api/instances/instance-limits.js';
import { expandPorts, isSamePorts, type PortRange, portCount, portRangeText } from '@incus/api/values/port-range.js';
import { holds, same } from '../../../../test/simulation/holds.js';
import type { Seeded } from '../../../../test/simulation/seeded.js';
import { formatIp, nthAddress, parseCidr, parseIp } from './addresses/ip-address.js';
import { networksOf } from './ovn/ovn-address-sets.js';
import { repeatedPort } from './addresses/port-ranges.js';

const someRanges = (random: Seeded, count: number, below: number): PortRange[] =>
  Array.from({ length: 1 + random.below(count) }, () => random.below(below)).map((first) => ({ first, last: first + random.below(3) }));

holds("parseIp accepts what Node's parser accepts, and formatIp writes what its URLs do", (random) => {
  for (let round = 0; round < 300; round++) {
    const isV6 = random.chance(0.7);
    const words = isV6 ? ['0', '0', '0', '1', '0a0B', '10f', 'fffe'] : ['0', '7', '99', '255'];
    const odd = ['', '', '', '256', '01', '12345', 'g', '1.2.3.4', ' '];
    const count = random.chance(0.6) ? (isV6 ? 8 : 4) : random.below(10);
    const text = Array.from({ length: count }, () => random.pick(random.chance(0.15) ? odd : words)).join(isV6 ? ':' : '.');
    const ip = parseIp(text);
    same(ip?.family ?? 0, isIP(text), text);
    if (ip !== undefined)
      same(ip.family === 4 ? formatIp(ip) : `[${formatIp(ip)}]`, new URL(`http://${ip.family === 4 ? text : `[${text}]`}`).host, text);
  }
});

holds('repeatedPort finds the same port as a walk over all ports', (random) => {
  const specifications = Array.from({ length: 4 }, () => ({ protocol: random.pick(['tcp', 'udp']), listen: someRanges(random, 4, 60) }));
  const ports = specifications.flatMap(({ protocol, listen }, index) => expandPorts(listen).map((port) => ({ port, protocol, index })));
  const repeated = ports.find((one, at) => ports.slice(0, at).some(({ port, protocol }) => port === one.port && protocol === one.protocol));
  // Within a range, any port that is listed twice may be named.
  expect(repeatedPort(specifications)).toEqual(repeated && { ...repeated, port: expect.any(Number) });
  const found = repeatedPort(specifications);
  if (found) expect(ports.filter(({ port, protocol }) => port === found.port && protocol === found.protocol).length).toBeGreaterThan(1);
});

holds('ranges are counted and compared as their ports are', (random) => {
  const ranges = someRanges(random, 4, 10);
  const single = expandPorts(ranges).map((port) => ({ first: port, last: port }));
  const other = random.chance(0.5) ? single : single.toReversed();
  same(portCount(ranges), single.length, 'count');
  same(isSamePorts(ranges, other), expandPorts(ranges).join() === expandPorts(other).join(), 'same ports');
});

holds('overlapping CPU ranges give each CPU once, in order', (random) => {
  const ranges = someRanges(random, 10, 20);
  expect(parseNumberRanges(ranges.map(portRangeText).join())).toEqual([...new Set(expandPorts(ranges))].sort((a, b) => a - b));
});

holds('the networks of an address range hold exactly its addresses', (random) => {
  const family = random.pick([4, 6] as const);
  const first = BigInt(random.below(3) * random.below(1000));
  const last = first + BigInt(random.below(70_000));
  let next = first;
  for (const text of networksOf(`${formatIp({ family, value: first })}-${formatIp({ family, value: last })}`)) {
    const net = parseCidr(text);
    expect(net && nthAddress(net, 0).value).toBe(next);
    next = (net ? nthAddress(net, -1).value : 0n) + 1n;
  }
  expect(next).toBe(last + 1n);
});
