import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { GitDirectories } from './git-directories.js';

const root = mkdtempSync(join(tmpdir(), 'incus-ts-git-'));
for (const repository of ['bare', '.git/modules/lib']) {
  mkdirSync(join(root, repository), { recursive: true });
  writeFileSync(join(root, repository, 'HEAD'), 'ref: refs/heads/main\n');
}
mkdirSync(join(root, 'src/HEAD'), { recursive: true });

afterAll(() => rmSync(root, { recursive: true }));

function allows(path: string, kind: 'file' | 'link' = 'file'): boolean {
  const git = new GitDirectories();
  const names = path.split('/');
  for (const depth of names.keys()) git.enter(join(root, ...names.slice(0, depth)));
  return git.allows(join(root, path), kind);
}

test.each([
  'src/config',
  'hooks/pre-commit',
  '.gitignore',
  '.git/HEAD',
  '.git/index',
  '.git/objects/ab/cdef',
  '.git/refs/remotes/origin/HEAD',
  'bare/refs/heads/main',
  '.git/refs/heads/hooks/config',
  '.git/sharedindex.0a1b',
  '.git/reftable/tables.list',
  '.git/modules/lib/objects/ab/cdef',
])('%s comes back', (path) => expect(allows(path)).toBe(true));

test.each([
  '.git/hooks/pre-commit',
  '.git/config',
  '.GIT/config',
  '.git/commondir',
  '.git/rebase-merge/git-rebase-todo',
  '.git/modules/lib/config',
  'vendor/lib/.git/hooks/post-checkout',
  'vendor/lib/.git',
  'planted/HEAD',
  'bare/config',
  '.git/logs/x/config',
  '.git/logs/hooks/pre-commit',
  '.git/refs/heads/x/HEAD',
  '.git/objects/info/alternates',
])('%s is left out', (path) => expect(allows(path)).toBe(false));

test('no link comes back into a repository, or as one', () => {
  expect(['.git/refs/heads/main', 'lib/.git', 'lib/current'].map((path) => allows(path, 'link'))).toEqual([false, false, true]);
});
