import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { ROOT } from '../harness/root.js';
import { PROGRAMS } from './bed.js';

/** Puts the programs that guests run into a directory. @returns Their paths. */
export function buildPrograms(directory: string): string[] {
  return PROGRAMS.map((name) => {
    const program = join(directory, name);
    const source = join(ROOT, `test/confinement/programs/${name}.c`);
    execFileSync(process.env['CC'] ?? 'cc', ['-static', '-no-pie', '-s', '-Wall', '-o', program, source]);
    return program;
  });
}
