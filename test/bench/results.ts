import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../harness/root.js';

/** Puts the last result of a benchmark in the place of the one before, and into docs/performance.md. */
export function writeResult(name: 'storage' | 'store' | 'cluster' | 'machines' | 'access' | 'lists', text: string): void {
  writeFileSync(join(ROOT, `test/bench/results/${name}.md`), `${text.trim()}\n`);
  const { status } = spawnSync(process.execPath, [join(ROOT, 'tools/generate/performance.mjs')], { stdio: 'inherit' });
  if (status !== 0) throw new Error('Failed to write docs/performance.md. Run "npm run gen"');
}
