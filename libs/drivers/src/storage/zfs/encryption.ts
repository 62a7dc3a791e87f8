import { conflict, Fault, invalid } from '@incus/base/fault.js';
import type { PoolSpec } from '../contract/specs.js';
import { commandLine } from '../trees/foreign-objects.js';
import { run } from '../programs/programs.js';
import { datasetPart, lines, property, rootOf, zfs } from './datasets.js';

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
  if ((await property(root, 'zoned')) === 'on') throw locked('it is delegated, so a container may have chosen its keylocation');
  const { exitCode, stderr } = await run(['zfs', 'load-key', root]);
  if (exitCode !== 0 && !stderr.includes('already loaded')) throw locked(stderr.trim().replaceAll('\n', ' ').replace(/\.$/, ''));
  return true;
}

/**
 * A raw stream brings its own `keylocation`: a file or URL that `zfs load-key` would read as root. Encrypted children lose theirs.
 * @throws Fault `invalid` when the received dataset itself has a key of its own
 */
export async function dropKeyLocations(received: string): Promise<void> {
  const rows = lines(await zfs('list', '-H', '-r', '-t', 'filesystem,volume', '-o', 'name,encryptionroot', received));
  const roots = rows.map((row) => row.split('\t')).flatMap(([name = '', root]) => (name === root ? [name] : []));
  for (const root of roots) await zfs('set', 'keylocation=prompt', root);
  if (roots.includes(received)) throw invalid('The ZFS stream is encrypted with a key of its own. Send it without "zfs send --raw"');
}

/**
 * New content is encrypted as its pool is. A clone would keep another key, but ZFS cannot rename it into the place of the volume.
 * @throws Fault `conflict` when the dataset is encrypted with a key that is not the pool's
 */
export async function requirePoolKey(pool: PoolSpec, dataset: string): Promise<void> {
  const root = await property(dataset, 'encryptionroot');
  if (root === '-' || root === '' || root === (await property(rootOf(pool), 'encryptionroot'))) return;
  throw conflict(
    `Cannot replace the content of ZFS dataset "${dataset}": it is encrypted with the key of "${root}", and the new content would not be. ` +
      'Create a new volume instead, or use a pool that is encrypted as a whole',
  );
}
