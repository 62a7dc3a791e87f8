import { expect, test } from '@jest/globals';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { widerPolicy } from '@incus/api/values/keep-policy.js';
import { expiredAmong } from './expiry.js';

const one = (id: string, fields: Partial<RepositoryBackup> = {}) => ({ id, series: id.slice(0, -1), ...fields }) as RepositoryBackup;
const set = (id: string, backup: string, fields: Partial<RepositoryBackup> = {}): RepositoryBackup =>
  one(id, { volumes: [{ device: 'data', pool: 'p', name: 'data', series: 'data', dependent: true, backup }], ...fields });
const expired = (backups: RepositoryBackup[], unkept: string[], unruled: string[] = []): string[] =>
  expiredAmong(backups, new Set(unkept), new Set(unruled)).map(({ id }) => id);

test('the backup of a volume stays with its set, and goes with it if it has no rules', () => {
  const backups = [one('data1'), set('web1', 'data1'), one('data2'), set('web2', 'data2'), one('data3')];
  expect(expired(backups, ['data1', 'data2', 'web1'])).toEqual(['data1', 'web1']);
  expect(expired(backups, ['web1'])).toEqual(['web1']);
  expect(expired(backups, ['web1'], ['data'])).toEqual(['data1', 'web1']);
});

test('a protected set stays, and an incomplete one does not replace the last complete one', () => {
  const backups = [one('data1'), set('web1', 'data1', { protected: true }), one('data2'), set('web2', 'data2'), set('web3', '')];
  expect(expired(backups, ['data1', 'web1', 'web2'], ['data'])).toEqual([]);
});

test('the last complete run of a stack on two members stays', () => {
  const part = (id: string, data: string): RepositoryBackup => {
    const series = id.slice(0, -1);
    const services = ['web', 'db'].map((name) => ({ name, backup: name === series ? id : '' }));
    return set(id, data, { set: id, location: series, created_at: `2027-01-0${id.at(-1)}`, stack: { name: 'shop', series, services } });
  };
  const backups = [part('web1', 'a'), part('db1', 'b'), part('web2', 'c'), part('db2', 'd'), part('web3', 'e'), part('db3', '')];
  expect(expired(backups, ['web1', 'db1', 'web2', 'db2'])).toEqual(['web1', 'db1']);
});

test('the last backup of a place stays while the latest one lacks it', () => {
  const backups = [one('data1'), set('web1', 'data1'), one('data2'), set('web2', 'data2'), one('web3', { left_out: ['p/data'] })];
  expect(expired(backups, ['web1', 'web2'], ['data'])).toEqual(['data1', 'web1']);
});

test.each([
  ['1', '100', '100'],
  ['7d,4w', '3,14d', '3,14d,4w'],
  ['7d, 4w', '2w', '7d, 4w'],
  ['', '3', ''],
  ['3', '', '999999'],
])('what keeps all of %j and %j is %j', (first, second, wider) => {
  expect(widerPolicy(first, second)).toBe(wider);
});
