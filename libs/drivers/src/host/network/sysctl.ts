import { Fault, messageOf } from '@incus/base/fault.js';
import { readFile, writeFile } from '../lanes/files.js';

/** @param key With slashes, as below `/proc/sys`: interface names may contain dots. */
export async function readSysctl(key: string): Promise<string | undefined> {
  try {
    return (await readFile(`/proc/sys/${key}`, 'utf8')).trim();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw new Fault('internal', `Failed to read sysctl ${key}: ${messageOf(error)}`, {}, { cause: error });
  }
}

/**
 * Sets a kernel setting, unless it has the value already (writing some has effects of its own).
 * @throws Fault `internal`, also when the kernel does not have it.
 */
export async function setSysctl(key: string, value: string): Promise<void> {
  if ((await readSysctl(key)) === value) return;
  try {
    await writeFile(`/proc/sys/${key}`, `${value}\n`);
  } catch (error) {
    throw new Fault('internal', `Failed to set sysctl ${key} to ${value}: ${messageOf(error)}`, {}, { cause: error });
  }
}
