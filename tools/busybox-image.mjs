/**
 * Makes a small container image from the distribution's static BusyBox: `busybox-image.mjs DIR [--fake]` writes
 * DIR/image.tar.xz, a unified image, and prints its path. With `--fake` it writes DIR/image.tar without the program: the fake driver
 * runs nothing, and a user without root may lack BusyBox and xz.
 */
import { spawnSync } from 'node:child_process';
import { chmodSync, copyFileSync, existsSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { packReproducibly } from './images/reproducible-tar.mjs';

/** @type {Record<string, string>} */
const KERNEL_NAMES = { x64: 'x86_64', arm64: 'aarch64' };

const [target, mode] = process.argv.slice(2);
if (target === undefined) throw new Error('usage: busybox-image.mjs DIR [--fake]');
const rootfs = join(target, 'tree/rootfs');
const BUSYBOX = ['/bin/busybox', '/usr/bin/busybox'].find(existsSync);

for (const folder of [
  'bin',
  'dev',
  'etc/network',
  'mnt',
  'proc',
  'root',
  'sbin',
  'sys',
  'tmp',
  'usr/bin',
  'usr/sbin',
  'usr/share/udhcpc',
  'var/run',
])
  mkdirSync(join(rootfs, folder), { recursive: true });
chmodSync(join(rootfs, 'tmp'), 0o1777);
if (mode !== '--fake') {
  if (BUSYBOX === undefined) throw new Error('busybox is not installed');
  copyFileSync(BUSYBOX, join(rootfs, 'bin/busybox'));
  chmodSync(join(rootfs, 'bin/busybox'), 0o755);
  const applets = spawnSync(BUSYBOX, ['--list-full'], { encoding: 'utf8' })
    .stdout.split('\n')
    .filter((path) => path !== '');
  for (const applet of applets) {
    const link = join(rootfs, applet.replace(/^\//, ''));
    mkdirSync(join(link, '..'), { recursive: true });
    if (!existsSync(link)) symlinkSync('/bin/busybox', link);
  }
  if (!existsSync(join(rootfs, 'sbin/init'))) symlinkSync('/bin/busybox', join(rootfs, 'sbin/init'));
}
writeFileSync(
  join(rootfs, 'etc/inittab'),
  '::sysinit:/bin/hostname -F /etc/hostname\n::sysinit:/etc/rc\n::respawn:/sbin/getty -L console 115200 vt100\n::ctrlaltdel:/sbin/reboot\n::shutdown:/bin/umount -a -r\n',
);
writeFileSync(
  join(rootfs, 'etc/rc'),
  '#!/bin/sh\nip link set lo up\nip link set eth0 up 2>/dev/null && udhcpc -b -q -A 2 -i eth0 -s /usr/share/udhcpc/default.script -x hostname:$(hostname) >/dev/null 2>&1 &\n',
);
copyFileSync(join(import.meta.dirname, 'images/udhcpc.sh'), join(rootfs, 'usr/share/udhcpc/default.script'));
for (const script of ['etc/rc', 'usr/share/udhcpc/default.script']) chmodSync(join(rootfs, script), 0o755);
writeFileSync(join(rootfs, 'etc/passwd'), 'root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/false\n');
writeFileSync(join(rootfs, 'etc/group'), 'root:x:0:\ntty:x:5:\nnogroup:x:65534:\n');
writeFileSync(join(rootfs, 'etc/hostname'), 'busybox\n');
mkdirSync(join(target, 'tree/templates'), { recursive: true });
writeFileSync(join(target, 'tree/templates/hostname.tpl'), '{{ container.name }}\n');
const architecture = KERNEL_NAMES[process.arch] ?? process.arch;
writeFileSync(
  join(target, 'tree/metadata.yaml'),
  JSON.stringify({
    architecture,
    creation_date: 1_700_000_000,
    properties: { architecture, description: 'BusyBox', name: 'busybox', os: 'BusyBox' },
    templates: { '/etc/hostname': { when: ['create', 'copy', 'rename'], template: 'hostname.tpl' } },
  }),
);
const image = join(target, mode === '--fake' ? 'image.tar' : 'image.tar.xz');
packReproducibly(join(target, 'tree'), image, ['metadata.yaml', 'rootfs', 'templates'], mode === '--fake' ? [] : ['-I', 'xz -0']);
console.log(image);
