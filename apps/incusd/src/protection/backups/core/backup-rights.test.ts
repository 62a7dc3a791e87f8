import { expect, test } from '@jest/globals';
import type { Caller } from '../../../core/access/caller.js';
import type { ObjectRef } from '../../../core/access/entitlements.js';
import { mayUseBackup, presentProjectOf } from './backup-rights.js';

const callerWith = (allows: (object: ObjectRef) => boolean): Caller =>
  ({
    identity: { kind: 'token', roles: { authorizer: { allows: (_: string, object: ObjectRef) => allows(object) } } },
  }) as unknown as Caller;

const named = (name: string) => ({ type: 'container', project: 'default', pool: '', name }) as const;

test('a role on one instance reaches its backups under any name, but not those of an earlier one with its name', () => {
  const backups = [
    { ...named('before'), owner: named('db') },
    { ...named('db'), owner: null },
    { ...named('db'), owner: named('other') },
  ];
  const reached = (caller: Caller, hasProject = true): boolean[] =>
    backups.map((backup) => mayUseBackup(caller, backup, { given: new Set(['default']), hasProject }));
  expect(reached(callerWith(({ name }) => name === 'db'))).toEqual([true, false, false]);
  const tenant = callerWith(({ project }) => project === 'default');
  expect(reached(tenant)).toEqual([true, true, true]);
  expect(reached(tenant, false)).toEqual([true, false, true]);
});

test('backups follow the rename of their project, and a different project of its name gets none', () => {
  const cluster = 'a'.repeat(32);
  const here = {
    cluster,
    writer: 'own',
    byUpgradeName: new Map([['shop', 'renamed']]),
    projects: [
      { id: 2, name: 'renamed' },
      { id: 3, name: 'shop' },
    ],
  };
  const projectOf = (home: { cluster: string; projectId: number } | undefined, writer = 'own') =>
    presentProjectOf({ project: 'shop', writer }, home, here);
  expect([1, 2, 3].map((projectId) => projectOf({ cluster, projectId }))).toEqual([undefined, 'renamed', 'shop']);
  const beforeRecovery = 'a'.repeat(16) + 'b'.repeat(16);
  expect([2, 3].map((projectId) => projectOf({ cluster: beforeRecovery, projectId }))).toEqual([undefined, 'shop']);
  expect(projectOf({ cluster: 'c'.repeat(32), projectId: 3 }, 'other')).toBeUndefined();
  expect(projectOf(undefined)).toBe('renamed');
  expect(presentProjectOf({ project: 'renamed', writer: 'own' }, undefined, here)).toBeUndefined();
});
