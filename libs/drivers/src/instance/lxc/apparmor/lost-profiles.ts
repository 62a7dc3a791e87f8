import { join } from 'node:path';
import { ifPresent } from '../../../host/files/if-present.js';
import { isRunning } from '../../../host/kernel/detached.js';
import { readRunRecord } from '../../run-record.js';
import { parseRawLxc } from '../lxc-config.js';
import { readdir, readFile } from '../../../host/lanes/files.js';

/**
 * The keys of running containers whose profile was unloaded, for example by `aa-remove-unknown`. The kernel cannot confine their processes
 * again, so only a restart helps.
 */
export async function containersWithLostProfile(runDir: string): Promise<string[]> {
  const lost: string[] = [];
  for (const key of (await ifPresent(readdir(runDir))) ?? []) {
    const config = (await ifPresent(readFile(join(runDir, key, 'lxc.conf'), 'utf8'))) ?? '';
    const profile = parseRawLxc(config).findLast(([name]) => name === 'lxc.apparmor.profile')?.[1];
    if (profile === undefined || /unconfined|unchanged/.test(profile)) continue;
    const init = (await readRunRecord(runDir, key))?.init;
    if (init === undefined || !isRunning(init)) continue;
    const label = (await ifPresent(readFile(`/proc/${init.pid}/attr/apparmor/current`, 'utf8'))) ?? '';
    if (/^(unconfined|:)/.test(label)) lost.push(key);
  }
  return lost;
}
