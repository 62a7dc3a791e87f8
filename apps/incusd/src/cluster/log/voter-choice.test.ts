import { expect, test } from '@jest/globals';
import type { LogMemberStatus, LogStatus } from '@incus/cluster/ports/replicated-log.js';
import { lacksVoters, type MemberFacts, nextChange, standbysOf } from './voter-choice.js';

/** `v` a voter, `l` a learner that has caught up; upper case: out of reach. The first one leads. */
function group(...members: readonly string[]): LogStatus {
  const one = (text: string, at: number): LogMemberStatus => ({
    id: `${text}${at}`,
    kind: text.toLowerCase() === 'v' ? 'voter' : 'learner',
    reachable: text === text.toLowerCase(),
    match: 7,
  });
  const all = members.map(one);
  const self = all[0]?.id ?? '';
  return { self, role: 'leader', term: 1, leader: self, commit: 7, applied: 7, last: 7, first: 1, members: all, dropped: {} };
}
const facts = (domains: Readonly<Record<string, string>> = {}): MemberFacts => ({
  isGone: (id) => id.startsWith('V') || id.startsWith('L'),
  isLeaving: () => false,
  domainOf: (id) => domains[id] ?? id,
});
const change = (status: LogStatus, votersMax = 3): string => {
  const found = nextChange(status, votersMax, facts());
  return found === undefined ? 'none' : `${found.kind} ${found.member}`;
};

test.each([
  ['alone', group('v'), 'none'],
  ['two: a second voter would not survive any loss', group('v', 'l'), 'none'],
  ['two that both vote, because there were three', group('v', 'v'), 'demote v1'],
  ['three: the first of the others', group('v', 'l', 'l'), 'promote l1'],
  ['three: the last one', group('v', 'v', 'l'), 'promote l2'],
  ['enough voters', group('v', 'v', 'v'), 'none'],
  ['more members than voters are wanted', group('v', 'v', 'v', 'l', 'l'), 'none'],
  ['a learner out of reach is no help', group('v', 'L', 'L'), 'none'],
  ['a voter is gone and somebody can take its place', group('v', 'v', 'V', 'l'), 'promote l3'],
  ['the place is taken, the one that is gone leaves', group('v', 'v', 'V', 'v'), 'demote V2'],
  ['a voter is gone and nobody can take its place', group('v', 'v', 'V'), 'none'],
  ['the only voter leads on a full disk, and another one could vote', group('V', 'l'), 'promote l1'],
  ['a leader with a full disk is not demoted: it hands over first', group('V', 'v'), 'none'],
  ['one of two voters is gone, and the other decides nothing alone', group('v', 'V', 'l'), 'promote l2'],
])('%s', (_, status, expected) => {
  expect(change(status)).toBe(expected);
});

test('voters spread over failure domains, beginning with a domain that has none', () => {
  const status = group('v', 'v', 'V', 'l', 'l');
  const of = (domains: Readonly<Record<string, string>>, who = status): string => {
    const found = nextChange(who, 3, facts(domains));
    return found === undefined ? 'none' : `${found.kind} ${found.member}`;
  };
  expect(of({ v0: 'a', v1: 'b', V2: 'c', l3: 'a', l4: 'c' })).toBe('promote l4');
  expect(of({ v0: 'a', v1: 'a', v2: 'b', l3: 'c' }, group('v', 'v', 'v', 'l'))).toBe('promote l3');
  expect(of({ v0: 'a', v1: 'a', v2: 'b', v3: 'c' }, group('v', 'v', 'v', 'v'))).toBe('demote v1');
  expect(of({ v0: 'a', v1: 'a', v2: 'b', l3: 'a' }, group('v', 'v', 'v', 'l'))).toBe('none');
});

test('the first few online learners are standby members', () => {
  const isThere = (id: string): boolean => !id.startsWith('L');
  expect([...standbysOf(group('v', 'L', 'l', 'l', 'l'), 2, isThere)]).toEqual(['l2', 'l3']);
  expect(standbysOf(group('v', 'l'), 0, isThere).size).toBe(0);
});

test('surplus voters are demoted', () => {
  expect(change(group('v', 'v', 'v', 'v', 'v'), 3)).toBe('demote v4');
});

test('for any group the changes converge and never demote the leader', () => {
  for (const size of [1, 2, 3, 4, 5, 7]) {
    for (let mask = 0; mask < 2 ** (size - 1); mask++) {
      let status = group('v', ...Array.from({ length: size - 1 }, (_, at) => ((mask >> at) % 2 === 0 ? 'l' : 'v')));
      let steps = 0;
      for (let next = nextChange(status, 3, facts()); next !== undefined; next = nextChange(status, 3, facts())) {
        const { kind, member } = next;
        expect(member).not.toBe(status.self);
        const members = status.members.map(
          (one): LogMemberStatus => (one.id === member ? { ...one, kind: kind === 'promote' ? 'voter' : 'learner' } : one),
        );
        status = { ...status, members };
        expect(++steps).toBeLessThan(2 * size + 2);
      }
      const voters = status.members.filter((one) => one.kind === 'voter').length;
      if (size >= 3) expect(voters).toBe(3);
    }
  }
});

test.each([
  ['vl', 3, false],
  ['vll', 3, true],
  ['vvl', 3, true],
  ['vvv', 3, false],
  ['vvvll', 3, false],
  ['vvvl', 5, false],
  ['vvvvl', 5, true],
])('the members %s, of which %i may vote, lack voters: %s', (members, votersMax, expected) => {
  expect(lacksVoters(group(...members.split('')), votersMax)).toBe(expected);
});
