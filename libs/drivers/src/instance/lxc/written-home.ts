import { join } from 'node:path';
import { run, TRANSFER } from '../../host/programs/process.js';
import { RUNTIME_CONFIG } from '../../image/archive/archive-policy.js';
import { coveredDirectory } from './mount-target.js';

/** Where the home is `/`, these do not belong to it. */
const SYSTEM_DIRECTORIES = ['dev', 'etc', 'proc', 'run', 'sys', 'tmp', 'usr', 'var'];

/** Whether the home of an application container has a file that is newer than its image. True when in doubt. */
export async function hasWrittenHome(volumePath: string, home: string): Promise<boolean> {
  const root = join(volumePath, 'rootfs');
  const inside = home === '/' ? '' : await coveredDirectory(root, { device: 'home', target: home });
  if (inside === undefined) return false;
  const skipped = inside === '' ? SYSTEM_DIRECTORIES.flatMap((name) => ['-path', join(root, name), '-prune', '-o']) : [];
  const newer = ['!', '-type', 'd', '-newer', join(volumePath, RUNTIME_CONFIG), '-print', '-quit'];
  const { exitCode, stdout } = await run(['find', join(root, inside), '-xdev', ...skipped, ...newer], TRANSFER);
  return exitCode !== 0 || stdout !== '';
}
