/** A container whose volume has no space and no inodes left. */
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, jest, test } from '@jest/globals';
import { isOutOfSpace } from '@incus/drivers/host/files/no-space.js';
import { ConfinedTree } from '@incus/drivers/image/archive/confined-tree.js';
import { bed, hostCommand, run, specOf, start, useBed, when } from '../fixtures/lxc-bed.js';

jest.setTimeout(120_000);

const FILL = 'cat /dev/zero >/root/large; while echo -n >/root/f$((n += 1)); do :; done';

when('a full volume on LXC', () => {
  useBed();

  test('a privileged container starts, and can free space', async () => {
    const source = specOf('full', { privileged: true, idmap: [] });
    const volumePath = join(bed.base, 'small');
    const spec = { ...source, volumePath, rootfsPath: join(volumePath, 'rootfs') };
    mkdirSync(volumePath);
    hostCommand('mount', '-t', 'tmpfs', '-o', 'size=8m,nr_inodes=600', 'tmpfs', volumePath);
    try {
      hostCommand('cp', '-a', source.rootfsPath, volumePath);
      expect((await run(spec, await start(spec), FILL)).stderr).toContain('No space left');
      await bed.driver.kill(spec);
      await bed.driver.release(spec);
      // The stop has freed the inode of LXC's own file.
      await expect(
        ConfinedTree.use(spec.rootfsPath, async (tree) => {
          for (const name of ['a', 'b', 'c']) await tree.writeFile(name, '', { uid: 0, gid: 0, mode: 0o644 });
        }).catch(isOutOfSpace),
      ).resolves.toBe(true);

      const handle = await start(spec);
      expect(await run(spec, handle, 'rm /root/large && echo text >/root/new')).toMatchObject({ code: 0, stderr: '' });
      expect(readdirSync(join(bed.base, 'devices', spec.key))).toEqual(['credentials']);
    } finally {
      hostCommand('umount', '--lazy', volumePath);
    }
  });

  test('a start removes the profile that LXC has left in the volume', async () => {
    const spec = specOf('former');
    const directory = join(spec.volumePath, 'apparmor');
    mkdirSync(directory);
    writeFileSync(join(directory, 'lxc-former'), 'profile');
    await start(spec);
    expect(existsSync(directory)).toBe(false);
  });
});
