import { execFileSync } from 'node:child_process';
import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { hasProgram } from '../has-program.mjs';
import { root } from './place.mjs';

/** The time of the last commit, in seconds. A source tarball has no history, but `git archive` gives its files that time. */
export function sourceSeconds(directory = root) {
  if (process.env.SOURCE_DATE_EPOCH) return Number(process.env.SOURCE_DATE_EPOCH);
  // Without this check, git would find a repository further up.
  if (existsSync(join(directory, '.git')) && hasProgram('git'))
    return Number(execFileSync('git', ['log', '-1', '--no-show-signature', '--format=%ct'], { cwd: directory, encoding: 'utf8' }));
  return Math.floor(statSync(join(directory, 'package.json')).mtimeMs / 1000);
}
