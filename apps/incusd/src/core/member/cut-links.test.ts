import { expect, test } from '@jest/globals';
import type { LogStatus } from '@incus/cluster/ports/replicated-log.js';
import { acrossCuts, type CutLink, CutLinks } from './cut-links.js';
import { faultTolerance } from './fault-tolerance.js';
import { noteOf } from './presence.js';

/** @param misses What each of the voters a, b and w does not hear. One without an entry does not say. */
const seenFrom = (self: string, misses: Readonly<Record<string, string[]>>): LogStatus => ({
  ...{ self, role: 'follower', term: 1, leader: 'a', commit: 0, applied: 0, last: 0, first: 1, dropped: {} },
  members: ['a', 'b', 'w'].map((id) => ({
    id,
    kind: 'voter',
    match: undefined,
    reachable: !misses[self]?.includes(id),
    note: noteOf('serving', [], misses[id]),
  })),
});

function cutAfter(status: LogStatus, ms = 5_000): CutLink[] {
  const links = new CutLinks();
  links.round(status, ms);
  return links.confirmed;
}

test.each(['a', 'b', 'w'])('%s sees a cut between a and b, in one direction or both, and what it does to the quorum', (self) => {
  for (const b of [['a'], []]) {
    const status = seenFrom(self, { a: ['b'], b, w: [] });
    const links = cutAfter(status);
    expect(links.map(({ ends }) => ends)).toEqual([['a', 'b']]);
    expect([undefined, 'a', 'b', 'w'].map((lost) => faultTolerance(acrossCuts(status, links, lost)))).toEqual([0, 0, 0, -1]);
  }
});

test('a dead member is no cut link, also if a peer notices it later or does not say', () => {
  expect(cutAfter(seenFrom('a', { a: ['b'], b: [], w: ['b'] }))).toEqual([]);
  expect(cutAfter(seenFrom('a', { a: ['b'], b: [], w: [] }), 1_000)).toEqual([]);
  expect(cutAfter(seenFrom('a', { a: ['b'], b: [] }))).toEqual([]);
});
