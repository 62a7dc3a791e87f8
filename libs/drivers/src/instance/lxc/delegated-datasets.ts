import { runOk } from '../../host/programs/process.js';
import { existsSync } from '../../host/lanes/blocking.js';
import { readFile, writeFile } from '../../host/lanes/files.js';

/**
 * Attaches exactly these ZFS datasets to the user namespace of a running container.
 * @param file Lists the attached ones, since the configuration of their volumes may have changed.
 */
export async function delegateDatasets(file: string, pid: number, wanted: readonly string[]): Promise<void> {
  const attached = new Set(existsSync(file) ? (await readFile(file, 'utf8')).split('\n').filter((name) => name !== '') : []);
  for (const dataset of new Set([...attached, ...wanted])) {
    if (attached.has(dataset) === wanted.includes(dataset)) continue;
    await runOk(['zfs', attached.has(dataset) ? 'unzone' : 'zone', `/proc/${pid}/ns/user`, dataset]);
    if (!attached.delete(dataset)) attached.add(dataset);
    await writeFile(file, [...attached].join('\n'));
  }
}
