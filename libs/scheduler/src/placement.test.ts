import { describe, expect, test } from '@jest/globals';
import { type Candidate, explain, networkKey, place, type Wish } from './placement.js';

const member = (name: string, changes: Partial<Candidate> = {}): Candidate => ({
  name,
  unavailable: undefined,
  scheduler: 'all',
  groups: ['default'],
  architectures: [2],
  instanceCount: 0,
  pools: new Set(['fast']),
  networks: new Set([networkKey('default', 'lan')]),
  ...changes,
});
const wish = (changes: Partial<Wish> = {}): Wish => ({
  group: '',
  allowedGroups: undefined,
  architectures: undefined,
  pools: [],
  networks: [],
  ...changes,
});

describe('placement', () => {
  test('the member with the fewest instances is taken, among equals the first', () => {
    expect(
      place([member('a', { instanceCount: 2 }), member('b', { instanceCount: 1 }), member('c', { instanceCount: 1 })], wish()).chosen,
    ).toBe('b');
  });

  test('who is not there, or wants no instances, gets none, and it is told why', () => {
    const { chosen, refused } = place(
      [
        member('away', { unavailable: 'cannot be reached' }),
        member('manual', { scheduler: 'manual' }),
        member('group', { scheduler: 'group' }),
        member('full', { instanceCount: 9 }),
      ],
      wish(),
    );
    expect(chosen).toBe('full');
    expect([...refused.keys()]).toEqual(['away', 'manual', 'group']);
  });

  test('a group is kept to, also by members that take only their groups', () => {
    const members = [member('a'), member('b', { groups: ['gpu'], scheduler: 'group', instanceCount: 5 })];
    expect(place(members, wish({ group: 'gpu' })).chosen).toBe('b');
    expect(place(members, wish({ allowedGroups: ['gpu'], group: 'gpu' })).chosen).toBe('b');
    expect(place(members, wish({ allowedGroups: ['none'] })).chosen).toBeUndefined();
  });

  test('networks are told apart by project', () => {
    expect(place([member('a')], wish({ networks: [networkKey('default', 'lan')] })).chosen).toBe('a');
    expect(explain(place([member('a')], wish({ networks: [networkKey('other', 'lan')] })))).toBe('a does not have the network other/lan');
  });

  test('every decision can be explained', () => {
    const placement = place(
      [member('a', { instanceCount: 1 }), member('b'), member('c'), member('d', { unavailable: 'is evacuated' })],
      wish(),
    );
    expect(placement.chosen).toBe('b');
    expect(explain(placement)).toBe('d is evacuated; a has 1 instances, more than b; c has 0 instances, as many as b, which comes first');
  });

  test('architecture and pool must be there', () => {
    const members = [member('arm', { architectures: [8] }), member('x86', { pools: new Set(['slow']) })];
    expect(place(members, wish({ architectures: [2] })).chosen).toBe('x86');
    expect(place(members, wish({ pools: ['fast'] })).chosen).toBe('arm');
    expect(place(members, wish({ architectures: [2], pools: ['fast'] })).chosen).toBeUndefined();
  });
});

describe('a member with a stalled disk', () => {
  const degraded = member('a', {
    stalled: [
      { kind: 'pool', name: 'fast' },
      { kind: 'mount', name: '/nas' },
    ],
  });

  test('is the last resort, also if it has a copy', () => {
    const placement = place([degraded, member('b', { instanceCount: 9 })], wish({ preferred: ['a'] }));
    expect(explain(placement)).toBe('a has a disk that does not answer');
    expect(place([degraded], wish({ paths: ['/nas2'] })).chosen).toBe('a');
  });

  test('never gets an instance that needs that disk', () => {
    expect(explain(place([degraded], wish({ pools: ['fast'] })))).toBe('a gets no answer from the storage pool fast');
    expect(explain(place([degraded], wish({ paths: ['/nas/films'] })))).toBe('a gets no answer from the file system at /nas');
  });
});
