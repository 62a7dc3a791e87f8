import { expect, test } from '@jest/globals';
import { parseRawIdmap } from '@incus/api/values/raw-idmap.js';
import { mergeRawIdmap } from './id-map-merge.js';

const base = [{ kind: 'both', containerId: 0, hostId: 1_000_000, count: 65_536 }] as const;

test.each([
  ['', base],
  [
    'both 0 0',
    [
      { kind: 'both', containerId: 0, hostId: 0, count: 1 },
      { kind: 'both', containerId: 1, hostId: 1_000_001, count: 65_535 },
    ],
  ],
  [
    'both 1000 1000',
    [
      { kind: 'both', containerId: 0, hostId: 1_000_000, count: 1000 },
      { kind: 'both', containerId: 1000, hostId: 1000, count: 1 },
      { kind: 'both', containerId: 1001, hostId: 1_001_001, count: 64_535 },
    ],
  ],
  [
    'uid 5-6 65535-65536',
    [
      { kind: 'uid', containerId: 0, hostId: 1_000_000, count: 65_535 },
      { kind: 'uid', containerId: 65_535, hostId: 5, count: 2 },
      { kind: 'gid', containerId: 0, hostId: 1_000_000, count: 65_536 },
    ],
  ],
])('%j', (raw, expected) => {
  expect(mergeRawIdmap(base, parseRawIdmap(raw))).toEqual(expected);
});

test('a host ID inside the range of the map is refused', () => {
  expect(() => mergeRawIdmap(base, parseRawIdmap('uid 1000000 0'))).toThrow('Host ID is in the range of subids');
});
