/** Finds source files, with or without git. Paths are relative to the root of the repository. */
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './place.mjs';

const NOT_SOURCE = /^(\.git|\.build|coverage)$|(^|\/)(node_modules|dist)$|\.tsbuildinfo$/;

/** @type {(directory?: string) => string[]} */
export function sourceFiles(directory = '') {
  const files = readdirSync(join(root, directory), { withFileTypes: true }).flatMap((entry) => {
    const path = join(directory, entry.name);
    if (NOT_SOURCE.test(path)) return [];
    if (entry.isDirectory()) return sourceFiles(path);
    return entry.isFile() ? [path] : [];
  });
  return files.sort((a, b) => (a < b ? -1 : 1));
}

/** @type {(file: string, starts?: readonly string[]) => boolean} */
export const isAmong = (file, starts = []) => starts.some((start) => file.startsWith(start));

export const isClone = () => existsSync(join(root, '.git'));

/** @param {string[]} args */
function git(...args) {
  const { status, stdout, stderr, error } = spawnSync('git', args, { cwd: root, encoding: 'utf8' });
  if (status !== 0) throw new Error(`Could not find the changed files: ${error?.message ?? stderr.trim()}`);
  return stdout;
}

/**
 * The files that were changed, added or removed since HEAD branched off a commit, whether committed or not.
 * @param {string} [since] Default: the upstream branch, or HEAD if there is none.
 */
export function changedFiles(since) {
  if (!isClone()) throw new Error('Could not find the changed files: this directory is not a git clone');
  const hasUpstream = () => spawnSync('git', ['rev-parse', '@{upstream}'], { cwd: root }).status === 0;
  const base = git('merge-base', '--end-of-options', since ?? (hasUpstream() ? '@{upstream}' : 'HEAD'), 'HEAD').trim();
  const lists = git('diff', '--name-only', '--no-renames', '-z', base) + git('ls-files', '--others', '--exclude-standard', '-z');
  return lists.split('\0').filter((file) => file !== '');
}
