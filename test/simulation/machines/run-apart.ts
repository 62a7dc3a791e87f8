import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('../../..', import.meta.url));

/** What it prints when so many seeds kept every promise. */
export const kept = (seeds: number): RegExp => new RegExp(`^${seeds} seeds .*: 0 failed; .*\\n$`);

/** In a process of its own: the simulation replaces time, chance and files of the one it runs in. @returns What it printed. */
export function simulateApart(kind: 'disk' | 'machines', seed: number, seeds: number, ...more: readonly string[]): Promise<string> {
  const asked = ['tools/dev/simulation.mjs', `--${kind}`, '--seed', String(seed), '--seeds', String(seeds), ...more];
  return new Promise((resolve) => {
    // A status of 1 is a seed that failed, which is told too.
    execFile(process.execPath, asked, { cwd: ROOT, maxBuffer: 1 << 26 }, (_, said, complaints) => resolve(said + complaints));
  });
}
