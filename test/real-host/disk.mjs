/**
 * The disk of the emulated server, and the image of its systemd guests. Both are cached until their recipe changes. Only making them needs
 * Debian's mirror, which tests cannot reach: `node test/real-host/disk.mjs` does it ahead.
 */
import { copyFile, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { keyOf } from '../../tools/downloads/cache.mjs';
import { cached, run, write } from '../fixtures/images/debian-disk.mjs';
import { mirror } from '../fixtures/images/debian-tree.mjs';
import { packImage } from '../fixtures/images/pack-image.mjs';
import { GUEST, SERVER } from './recipes.mjs';

/** @param {string} work @param {import('./recipes.mjs').Recipe} recipe @returns The root directory. */
async function bootstrap(work, { variant, packages, omitted, downloads, files, script }) {
  const root = join(work, 'rootfs');
  const ownFiles = join(work, 'files');
  for (const [path, lines] of Object.entries(files)) await write(join(ownFiles, path), `${lines.join('\n')}\n`);
  const options = [
    `--variant=${variant}`,
    `--include=${packages.trim().split(/\s+/).join()}`,
    '--dpkgopt=force-unsafe-io',
    ...omitted.map((path) => `--dpkgopt=path-exclude=${path}`),
    `--essential-hook=cp -r '${ownFiles}/.' "$1"`,
    ...downloads.map((name) => `--customize-hook=cd "$1/root" && APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get download ${name}`),
  ];
  run('unshare', '--mount', '--uts', 'mmdebstrap', ...options, 'trixie', root, mirror);
  run('unshare', '--net', '--pid', '--fork', '--mount-proc', '--root', root, 'sh', '-euc', script);
  return root;
}

/** @returns The directory with `disk.qcow2`, `kernel`, `initrd`, root's SSH `key` and the server's `host-key`. */
export function serverDisk() {
  return cached(`real-host-disk-${keyOf([JSON.stringify(SERVER)])}`, async (work, made) => {
    const root = await bootstrap(work, SERVER);
    run('ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-C', 'tests', '-f', join(made, 'key'));
    await write(join(root, 'root/.ssh/authorized_keys'), await readFile(join(made, 'key.pub')));
    await write(join(made, 'host-key'), `* ${await readFile(join(root, 'etc/ssh/ssh_host_ed25519_key.pub'), 'utf8')}`);
    await copyFile(join(root, 'vmlinuz'), join(made, 'kernel'));
    await copyFile(join(root, 'initrd.img'), join(made, 'initrd'));
    run('mkfs.ext4', '-q', '-E', 'lazy_itable_init=0', '-d', root, join(work, 'disk'), '30G');
    run('qemu-img', 'convert', '-f', 'raw', '-O', 'qcow2', join(work, 'disk'), join(made, 'disk.qcow2'));
  });
}

/** @returns The path of the image. It is not compressed, because the emulated CPU would have to unpack it. */
export async function systemdImage() {
  const directory = await cached(`real-host-guest-${keyOf([JSON.stringify(GUEST)])}`, async (work, made) => {
    await packImage({
      out: made,
      name: 'debian',
      rootfs: await bootstrap(work, GUEST),
      metadata: { architecture: 'x86_64', creation_date: 1_700_000_000, properties: { os: 'Debian', release: 'trixie' } },
      templates: {},
      split: false,
      compression: 'none',
    });
  });
  return join(directory, 'debian.tar');
}

if (process.argv[1] === import.meta.filename) console.log(`${await serverDisk()}\n${await systemdImage()}`);
