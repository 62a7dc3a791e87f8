import { expect, test } from '@jest/globals';
import type { RepositoryBackup } from './backup-repository.js';
import { BackupRuns, withOtherMembers } from './backup-runs.js';

/** `a5`: the set of service and member `a`, in minute 5. */
function setOf(id: string): RepositoryBackup {
  const name = id[0]!;
  const services = ['a', 'b'].map((one) => ({ name: one, backup: one === name ? id : '' }));
  return {
    id,
    set: id,
    name,
    series: name,
    location: name,
    type: 'container',
    project: 'default',
    pool: 'p',
    size: 0,
    added: 0,
    created_at: new Date(Number(id.slice(1)) * 60_000).toISOString(),
    stack: { name: 'shop', series: name, services },
    volumes: [{ device: 'data', pool: 'p', name, series: `data-${name}`, dependent: false, backup: `data-${id}` }],
    left_out: [name === 'a' ? 'p/b' : 'p/a', '/srv'],
  };
}

const heldBy = ({ stack }: RepositoryBackup): string => stack!.services.map(({ backup }) => backup).join('');

test.each([
  ['one run follows at once', 'a0 b10 a11 b21', 'a0b10 a0b10 a11b21 a11b21'],
  ['the members take turns', 'a0 b1 b2 a3', 'a0b1 a0b1 a3b2 a3b2'],
  ['the first run lacks a set', 'b0 a15 b16 a30 b31', 'b0 a15b16 a15b16 a30b31 a30b31'],
  ['the last run lacks a set', 'a0 b1 a15', 'a0b1 a0b1 a15'],
  ['two hourly runs each lack one', 'a0 b60', 'a0 b60'],
])('sets are joined when %s', (_, ids, expected) => {
  const sets = ids.split(' ').map(setOf);
  const runs = new BackupRuns(sets);
  expect(sets.map((one) => heldBy(runs.whole(one))).join(' ')).toBe(expected);
});

test('only what no set of the run holds is left out', () => {
  expect(new BackupRuns(['a0', 'b1'].map(setOf)).whole(setOf('a0')).left_out).toEqual(['/srv']);
});

test.each<Partial<RepositoryBackup>>([
  { project: 'other' },
  { writer: 'other' },
  { location: 'a' },
  { volumes: [{ ...setOf('b1').volumes![0]!, backup: '' }] },
])('a set with %j completes no other', (fields) => {
  expect(new BackupRuns([setOf('a0'), { ...setOf('b1'), ...fields }]).whole(setOf('a0'))).toEqual(setOf('a0'));
});

test('a stack is created from its run, and otherwise from the nearest backups', () => {
  const sets = ['a0', 'b10', 'a11', 'b21', 'a500'].map(setOf);
  expect(['a11', 'a500'].map((id) => heldBy(withOtherMembers(setOf(id), sets)))).toEqual(['a11b21', 'a500b21']);
});
