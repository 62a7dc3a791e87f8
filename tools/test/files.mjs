/** Finds test files and divides them among processes. Paths are relative to the root of the repository. */
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { DIRECTORIES } from '../../jest.config.mjs';
import { root } from './place.mjs';

/** @param {string} project */
export function testFilesOf(project) {
  return (DIRECTORIES[project] ?? []).flatMap(testFilesBelow);
}

/** @type {(directory: string) => string[]} */
function testFilesBelow(directory) {
  return readdirSync(join(root, directory), { withFileTypes: true }).flatMap((entry) => {
    const path = `${directory}/${entry.name}`;
    if (entry.isDirectory()) return ['node_modules', 'dist'].includes(entry.name) ? [] : testFilesBelow(path);
    return path.endsWith('.test.ts') ? [path] : [];
  });
}

/** The test files that have uncommitted changes, or whose source file has (`x.test.ts` for `x.ts`). */
export function testFilesOfChanges() {
  /** @param {string[]} args */
  const git = (...args) => execFileSync('git', [...args, '-z', '--', 'apps', 'libs', 'tools'], { cwd: root, encoding: 'utf8' }).split('\0');
  const changed = [...git('diff', 'HEAD', '--name-only'), ...git('ls-files', '--others', '--exclude-standard')];
  const tests = new Set(changed.map((file) => file.replace(/(\.test)?\.(ts|mjs)$/, '.test.ts')));
  return [...tests].filter((file) => file.endsWith('.test.ts') && existsSync(join(root, file)));
}

/**
 * @param {string[]} files
 * @param {number} count
 * @param {(file: string) => number} durationOf
 * @returns {string[][]} At most `count` groups of about the same duration, the one with the longest file first.
 */
export function divide(files, count, durationOf) {
  const groups = Array.from({ length: Math.min(count, files.length) }, () => ({ files: /** @type {string[]} */ ([]), seconds: 0 }));
  for (const file of files.toSorted((a, b) => durationOf(b) - durationOf(a))) {
    const shortest = groups.reduce((best, group) => (group.seconds < best.seconds ? group : best));
    shortest.files.push(file);
    // A file never counts as nothing, or all that take no time would join one group.
    shortest.seconds += Math.max(durationOf(file), 0.1);
  }
  return groups.map((group) => group.files);
}
