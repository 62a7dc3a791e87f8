import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { archive, METADATA } from '../../../../../test/fixtures/images-slice.js';
import { createLog } from '../log.js';

/** The files below a directory that any user of the host can read, given their names. */
const publicFiles = (root: string, path = ''): string[] =>
  readdirSync(join(root, path), { withFileTypes: true }).flatMap((entry) => {
    const name = join(path, entry.name);
    if (entry.isDirectory()) return (statSync(join(root, name)).mode & 0o001) === 0 ? [] : publicFiles(root, name);
    return entry.isFile() && (statSync(join(root, name)).mode & 0o004) !== 0 ? [name] : [];
  });

test('other users can read no file of a daemon but its certificate', async () => {
  const slice = await DaemonSlice.start();
  try {
    const done = async (...request: Parameters<DaemonSlice['ask']>): Promise<void> =>
      expect(await slice.outcome(await slice.ask(...request))).toBe('');
    await slice.addPool();
    const image = archive({ 'metadata.yaml': METADATA, 'rootfs/etc/motd': 'private' });
    await done('POST', '/1.0/images', image, { 'content-type': 'application/octet-stream', 'x-incus-aliases': 'alias=image' });
    await done('POST', '/1.0/instances', { name: 'one', source: { type: 'image', alias: 'image' } });
    await done('POST', '/1.0/instances/one/backups', { name: 'backup' });
    createLog({ logFile: join(slice.dir, 'incusd.log'), verbose: false, debug: false }).error('private');
    // The fake storage driver does not set the modes of volumes.
    expect(publicFiles(slice.dir).filter((name) => !name.startsWith('storage-pools/'))).toEqual(['server.crt']);
  } finally {
    await slice.dispose();
  }
});
