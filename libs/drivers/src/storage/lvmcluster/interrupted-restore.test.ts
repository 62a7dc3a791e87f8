import { describe, expect, test } from '@jest/globals';
import { contentOf, type VolumeParts } from './group-content.js';
import { repairsOf } from './interrupted-restore.js';

const pool = { name: 'san', driver: 'lvmcluster', config: {}, path: '/pools/san', member: '1' };
const [FILES, DISK] = ['virtual-machines_v', 'virtual-machines_v.block'] as const;
const [FORMER_FILES, FORMER_DISK] = ['former_virtual--machines.v', 'former_virtual--machines.v.block'] as const;

/** The content of each logical volume. */
type Group = Readonly<Record<string, string>>;

function partsOf(group: Group): VolumeParts {
  const listed = Object.keys(group).map((name) => ({ name, origin: '', thinPool: '', tags: [] }));
  const { volumes } = contentOf(pool, listed);
  expect(volumes).toHaveLength(1);
  return volumes[0]!;
}

function repaired(group: Group, isTakeover: boolean, steps = Infinity): Group {
  const result = new Map(Object.entries(group));
  for (const { action, part } of repairsOf(partsOf(group), isTakeover).slice(0, steps)) {
    if (action === 'putBack') {
      const name = part.diskPlace === undefined ? FILES : DISK;
      expect(result.has(name)).toBe(false);
      result.set(name, result.get(part.name)!);
    }
    result.delete(part.name);
  }
  return Object.fromEntries(result);
}

const SET_ASIDE = { [FORMER_FILES]: 'old', [FORMER_DISK]: 'old' };
const BOTH = { ...SET_ASIDE, [FILES]: 'new', [DISK]: 'new' };

describe.each<[string, Group, string]>([
  ['before it', { [FILES]: 'old', [DISK]: 'old' }, 'old'],
  ['with the disk set aside', { [FILES]: 'old', [FORMER_DISK]: 'old' }, 'old'],
  ['with both parts set aside', SET_ASIDE, 'old'],
  ['with only the new disk in place', { ...SET_ASIDE, [DISK]: 'new' }, 'old'],
  ['with both contents', BOTH, 'old'],
  ['with the former files removed', { [FORMER_DISK]: 'old', [FILES]: 'new', [DISK]: 'new' }, 'new'],
  ['in its undo, with the new disk removed', { ...SET_ASIDE, [FILES]: 'new' }, 'old'],
  ['in its undo, with the disk put back', { [FORMER_FILES]: 'old', [DISK]: 'old' }, 'old'],
])('the restore of a VM, interrupted %s', (_moment, group, content) => {
  test('ends with one whole content on the next member, also if that crashes at any step', () => {
    for (let steps = 0; steps <= 4; steps++)
      expect(repaired(repaired(group, true, steps), true)).toEqual({ [FILES]: content, [DISK]: content });
  });
});

test('the member that began a restore keeps both contents, for its journal to decide', () => {
  expect(repaired(BOTH, false)).toEqual(BOTH);
});

test('a custom volume keeps its complete new content on the next member', () => {
  expect(repaired({ 'former_custom.default_v': 'old', custom_default_v: 'new' }, true)).toEqual({ custom_default_v: 'new' });
});
