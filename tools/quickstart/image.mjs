/** The image that the quickstart's containers are made from. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT, run, say } from './command.mjs';

const ALIAS = 'quickstart';

/** @param {import('./daemon.mjs').Daemon} daemon */
export function importImage(daemon) {
  if (daemon.lines(['image', 'list', ALIAS, '--format', 'csv']).length > 0) return ALIAS;
  say('Making a small image from BusyBox and importing it');
  const work = join(daemon.dir, 'image');
  const { stdout } = run(process.execPath, [join(ROOT, 'tools/busybox-image.mjs'), work, ...(daemon.isReal ? [] : ['--fake'])]);
  daemon.incus(['image', 'import', stdout.trim(), '--alias', ALIAS]);
  rmSync(work, { recursive: true, force: true });
  return ALIAS;
}
