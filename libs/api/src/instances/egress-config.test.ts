import { expect, test } from '@jest/globals';
import { Seeded } from '../../../../test/simulation/seeded.js';
import { allowsEgress, effectiveEgress, EGRESS_KEY, egressListError, formatEgressRule, parseEgressList } from './egress-config.js';

test('a list is read in its normal form', () => {
  expect(parseEgressList('A.test.,\n *.b.test:443 a.test:80').map(formatEgressRule)).toEqual(['a.test:80', 'a.test:443', '*.b.test:443']);
});

test.each([
  ['https://a.test', 'is not NAME'],
  ['192.0.2.256', 'is not an IPv4 address'],
  ['192.0.2.0/33', 'is not an IPv4 address'],
  ['192.0.2.1/24', 'Write 192.0.2.0/24'],
  ['2001:db8::1', 'an IPv4 address or subnet'],
  ['@db.other', 'of the same project'],
  ['@*:5432', 'Only the list of a project'],
  ['*', 'is not a host name'],
  ['a.test:0', 'between 1 and 65535'],
  ['*.a.test:22', 'only with ports 80 and 443'],
  ['none,a.test', 'whole value'],
])('%s is refused', (value, error) => {
  expect(egressListError(value)).toContain(error);
});

test('any text gives plain rules that read back the same', () => {
  const random = new Seeded(116);
  const parts = ['a', 'B', '.', '*.', ':', '443', ',', ' ', '\n', '@', '=', ';', '/', 'é', '10.0.0.0', '/8', '/32'];
  for (let round = 0; round < 5_000; round++) {
    const rules = parseEgressList(Array.from({ length: random.below(8) }, () => random.pick(parts)).join(''));
    for (const rule of rules) expect(formatEgressRule(rule)).toMatch(/^((\*\.)?[a-z0-9.]+|[\d.]+\/\d+|@[\w-]+):\d+$/);
    expect(parseEgressList(rules.map(formatEgressRule).join())).toEqual(rules);
  }
});

test('an instance may reach exactly what both lists allow', () => {
  const random = new Seeded(117);
  const entries = [
    'a.test',
    'a.test:22',
    '*.test:443',
    '*.a.test',
    'b.a.test:80',
    '*.b.a.test',
    '10.0.0.0/8',
    '10.1.0.0/16:22',
    '10.1.2.3',
    '@db',
  ];
  const names = ['a.test', 'ba.test', 'b.a.test', 'c.b.a.test', '10.1.2.3', '10.2.0.1', '11.0.0.1', '@db', '@web'];
  const someList = (): string => entries.filter(() => random.chance(0.3)).join() || 'none';
  for (let round = 0; round < 1_000; round++) {
    const [own, ceiling] = [someList(), someList()];
    const wanted = { name: random.pick(names), port: random.pick([22, 80, 443]) };
    const effective = effectiveEgress({ [EGRESS_KEY]: own }, { [EGRESS_KEY]: ceiling }) ?? [];
    expect(allowsEgress(effective, wanted)).toBe([own, ceiling].every((list) => allowsEgress(parseEgressList(list), wanted)));
  }
});

test.each([
  ['10.1.0.0/16:22,10.2.0.1:22', '10.1.2.0/24:22', ['10.1.2.0/24:22']],
  ['a.test:22,@db:22', '0.0.0.0/0:22', []],
  ['@db:22,@db:23,db:22', '@*:22', ['@db:22']],
  ['', '@*:22,a.test:22', ['a.test:22']],
])('the list "%s" under the ceiling "%s" allows %j', (own, ceiling, allowed) => {
  expect(effectiveEgress({ [EGRESS_KEY]: own }, { [EGRESS_KEY]: ceiling })?.map(formatEgressRule)).toEqual(allowed);
});
