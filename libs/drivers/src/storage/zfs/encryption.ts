import { Fault } from '@incus/base/fault.js';
import { commandLine } from '../foreign-objects.js';
import { run } from '../programs.js';
import { datasetPart, lines, property } from './datasets.js';

/**
 * Loads the key of an encrypted dataset from its `keylocation`. An import leaves all keys unloaded.
 * @returns whether the dataset was locked
 * @throws Fault `unavailable` when the key has to be typed, or cannot be read
 */
export async function loadKey(name: string): Promise<boolean> {
  const [status, root = ''] = lines(await property(datasetPart(name), 'keystatus,encryptionroot'));
  if (status !== 'unavailable') return false;
  const locked = (cause: string): Fault =>
    new Fault('unavailable', `ZFS dataset "${root}" is locked: ${cause}. Run "${commandLine('zfs', 'load-key', root)}"`);
  if ((await property(root, 'keylocation')) === 'prompt') throw locked('its key has to be typed');
  const { exitCode, stderr } = await run(['zfs', 'load-key', root]);
  if (exitCode !== 0 && !stderr.includes('already loaded')) throw locked(stderr.trim().replaceAll('\n', ' ').replace(/\.$/, ''));
  return true;
}
