/**
 * The machines in which drivers are tested whose file systems or devices the host's kernel lacks: Debian with its own kernel, to be
 * booted by QEMU. One has ZFS and LVM, one the clients of Ceph and lvmlockd, and one drivers for hardware. Needs root, the packages in
 * debian.mjs, and Debian's mirror the first time; what was made is kept in
 * INCUS_TEST_CACHE. Compiling ZFS takes some ten minutes, so its modules are kept by themselves and serve later images, too.
 */
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { chmod, copyFile, cp, mkdir, mkdtemp, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { DAEMON_DEPENDENCIES } from '../../tools/package/debian.mjs';
import { cache, debianTree, exists, mirror } from '../fixtures/images/debian-tree.mjs';

/**
 * @import { Say } from '../../tools/debian.mjs'
 * @typedef {{ recipe: number, kernel: string, hasZfs: boolean, packages: readonly string[] }} Kind
 * @typedef {{ kernel: string, zfs?: string, lvm?: string, ceph?: string, qemu?: string }} Versions
 */

const RELEASE = 'bookworm';
/** ZFS of the release itself has no idmapped mounts yet. */
const SUITES = [RELEASE, `${RELEASE}-backports`];
const ZFS = ['zfsutils-linux', 'libzfs6linux', 'libzpool6linux', 'libnvpair3linux', 'libuutil3linux'];
const BASE = ['e2fsprogs', 'kmod', 'busybox-static'];
/** For the suite of storage drivers. It runs on this host's Node, whose makers' builds need `libatomic1`. */
const FOR_DRIVERS = ['lvm2', 'thin-provisioning-tools', 'btrfs-progs', 'xfsprogs', 'libatomic1'];
/** For virtual machines in this one, also those of a stock server. */
const MACHINES = ['qemu-system-x86', 'qemu-utils', 'ovmf', 'seabios', 'genisoimage', 'libuv1'];
/**
 * Raise `recipe` whenever the result changes.
 * @type {Record<string, Kind>}
 */
const KINDS = {
  storage: {
    ...{ recipe: 3, kernel: 'cloud-amd64', hasZfs: true },
    packages: [...FOR_DRIVERS, ...MACHINES, ...BASE],
  },
  shared: {
    ...{ recipe: 3, kernel: 'cloud-amd64', hasZfs: false },
    packages: ['ceph-common', 'lvm2-lockd', 'sanlock', ...FOR_DRIVERS, ...MACHINES, ...BASE],
  },
  // The kernel for clouds has no USB.
  devices: {
    ...{ recipe: 1, kernel: 'amd64', hasZfs: false },
    packages: ['pciutils', ...MACHINES, ...BASE],
  },
};
/** What the kernel needs to find its root. The rest is loaded from there. */
const BOOT_MODULES = ['virtio_pci', 'virtio_blk', 'ext4'];
/** `/lib` is a link, which dpkg-deb would replace. */
const UNPACK =
  'mkdir /unpacked; cd /unpacked; apt-get download -q "$1"; dpkg-deb -x ./*.deb .; rm ./*.deb; tar -c . | tar -x -C / --keep-directory-symlink; cd /; rm -r /unpacked';
const IMAGE_BYTES = 3 * 1024 ** 3;

/** @param {string} program @param {...string} args */
const run = (program, ...args) => execFileSync(program, args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'], maxBuffer: 1 << 28 });
/** @param {string} root @param {string} script @param {...string} args */
const inRoot = (root, script, ...args) =>
  run(
    'env',
    '-i',
    'PATH=/usr/sbin:/usr/bin:/sbin:/bin',
    'DEBIAN_FRONTEND=noninteractive',
    'LC_ALL=C.UTF-8',
    'chroot',
    root,
    'sh',
    '-euc',
    script,
    'sh',
    ...args,
  );

/**
 * @param {string} name A key of KINDS.
 * @param {Say} say
 * @returns The directory with `vmlinuz`, `initrd.gz`, `root.img` and `versions.json`. It belongs to the cache.
 */
export async function machineImage(name = 'storage', say = console.error) {
  const kind = KINDS[name];
  if (kind === undefined) throw new Error(`Unknown VM image "${name}": use ${Object.keys(KINDS).join(' or ')}`);
  const target = join(cache, `${name}-machine-r${kind.recipe}`);
  if (await exists(target)) return target;
  say(`Making the machine for the tests of ${name}, once`);
  const work = await mkdtemp(join(cache, `.${name}-machine-`));
  try {
    const root = join(work, 'root');
    run('cp', '-a', await debianTree(RELEASE), root);
    const versions = await install(root, kind);
    if (kind.hasZfs) await addZfs(root, versions, say);
    else run('depmod', '-b', root, versions.kernel);
    const made = join(work, 'made');
    await mkdir(made);
    await copyFile(join(root, 'boot', `vmlinuz-${versions.kernel}`), join(made, 'vmlinuz'));
    await makeInitrd(work, root, versions.kernel, join(made, 'initrd.gz'));
    for (const path of ['boot', 'var/cache/apt', 'var/lib/apt/lists', 'usr/share/doc', 'usr/share/man', 'usr/share/locale'])
      await rm(join(root, path), { recursive: true, force: true });
    run('truncate', '-s', String(IMAGE_BYTES), join(made, 'root.img'));
    run('mkfs.ext4', '-q', '-F', '-O', '^has_journal', '-d', root, join(made, 'root.img'));
    await writeFile(join(made, 'versions.json'), `${JSON.stringify(versions, null, 2)}\n`);
    await rename(made, target);
  } finally {
    await rm(work, { recursive: true, force: true });
  }
  return target;
}

/**
 * Installs Debian's kernel and everything that the daemon and its pools use.
 * @param {string} root
 * @param {Kind} kind
 * @returns {Promise<Versions>}
 */
async function install(root, { kernel: flavour, packages: more, hasZfs }) {
  await useMirror(root, 'main contrib');
  // Packages must not start services in the chroot.
  await writeFile(join(root, 'usr/sbin/policy-rc.d'), '#!/bin/sh\nexit 101\n');
  await chmod(join(root, 'usr/sbin/policy-rc.d'), 0o755);
  const kernel = await currentKernel(root, flavour);
  const packages = [...DAEMON_DEPENDENCIES.map((wanted) => wanted.replace(/ .*/, '')), ...more];
  const recent = hasZfs ? ZFS.map((name) => `${name}/${RELEASE}-backports`) : [];
  inRoot(root, 'apt-get install -y -q --no-install-recommends "$@"', ...packages, ...recent);
  // Only unpacked: installed, it would ask for a program that makes an initrd.
  inRoot(root, UNPACK, `linux-image-${kernel}`);
  /** @param {string} name */
  const versionOf = (name) => inRoot(root, 'dpkg-query -W -f \'${Version}\' "$1"', name).trim();
  if (hasZfs) return { kernel, zfs: versionOf('zfsutils-linux'), lvm: versionOf('lvm2') };
  if (more.includes('ceph-common')) return { kernel, ceph: versionOf('ceph-common'), lvm: versionOf('lvm2') };
  return { kernel, qemu: versionOf('qemu-system-x86') };
}

/** @param {string} root @param {string} components */
async function useMirror(root, components) {
  await rm(join(root, 'etc/resolv.conf'), { force: true });
  await writeFile(join(root, 'etc/resolv.conf'), await readFile('/etc/resolv.conf'));
  const lines = SUITES.map((suite) => `deb ${mirror} ${suite} ${components}\n`);
  const security = `deb ${mirror.replace(/debian\/?$/, 'debian-security')} ${RELEASE}-security main\n`;
  await writeFile(join(root, 'etc/apt/sources.list'), [...lines, security].join(''));
  for (const name of ['http_proxy', 'https_proxy'])
    if (process.env[name] !== undefined)
      await writeFile(join(root, `etc/apt/apt.conf.d/90${name}`), `Acquire::${name.slice(0, -6)}::Proxy "${process.env[name]}";\n`);
  inRoot(root, 'apt-get update -q');
}

/** @param {string} root @param {string} flavour */
async function currentKernel(root, flavour) {
  const found = /Depends: linux-image-(\S+)/.exec(inRoot(root, 'apt-cache show --no-all-versions "$1"', `linux-image-${flavour}`));
  if (found?.[1] === undefined) throw new Error('Debian has no kernel for virtual machines');
  return found[1];
}

/**
 * Puts the modules of ZFS beside those of the kernel.
 * @param {string} root
 * @param {Versions} versions
 * @param {Say} say
 */
async function addZfs(root, { kernel, zfs }, say) {
  const kept = join(cache, `zfs-modules-${zfs}-${kernel}`);
  if (!(await exists(kept))) await compileZfs(root, kernel, kept, say);
  await cp(kept, join(root, 'lib/modules', kernel, 'extra'), { recursive: true });
  run('depmod', '-b', root, kernel);
}

/**
 * Compiles in a temporary copy of the tree, so that the image gets no compiler.
 * @param {string} root
 * @param {string} kernel
 * @param {string} kept
 * @param {Say} say
 */
async function compileZfs(root, kernel, kept, say) {
  say('Compiling ZFS: some ten minutes');
  const work = await mkdtemp(join(dirname(kept), '.zfs-'));
  try {
    const copy = join(work, 'root');
    run('cp', '-a', root, copy);
    const headers = `linux-headers-${kernel}`;
    inRoot(copy, 'apt-get install -y -q --no-install-recommends "$@"', headers, 'gcc', 'make', 'libc6-dev');
    // Only its sources: installed, it would compile for the kernel that runs now.
    inRoot(copy, UNPACK, `zfs-dkms/${RELEASE}-backports`);
    const script = `cd /usr/src/zfs-*/
      export KCFLAGS=-g0
      common=/usr/src/linux-headers-\${1%-cloud-amd64}-common
      ./configure --disable-dependency-tracking --with-config=kernel --with-linux="$common" --with-linux-obj="/usr/src/linux-headers-$1"
      make -j"$(nproc)"
      mkdir /modules; find module -name '*.ko' -exec cp -t /modules {} +; strip --strip-debug /modules/*.ko`;
    const log = inRoot(copy, `exec 2>&1; ${script}`, kernel);
    if (!existsSync(join(copy, 'modules/zfs.ko'))) throw new Error(`ZFS could not be compiled:\n${log.slice(-4000)}`);
    await rename(join(copy, 'modules'), kept);
  } finally {
    await rm(work, { recursive: true, force: true });
  }
}

/**
 * Builds an initrd of BusyBox and a few modules, which mounts the root disk and runs the command from it.
 * @param {string} work
 * @param {string} root
 * @param {string} kernel
 * @param {string} target
 */
async function makeInitrd(work, root, kernel, target) {
  const tree = join(work, 'initrd');
  for (const folder of ['bin', 'dev', 'proc', 'sys', 'root']) await mkdir(join(tree, folder), { recursive: true });
  await copyFile(join(root, 'bin/busybox'), join(tree, 'bin/busybox'));
  const files = BOOT_MODULES.flatMap((name) =>
    [...run('modprobe', '-d', root, '-S', kernel, '--show-depends', name).matchAll(/^insmod (\S+)/gm)].map(([, file = '']) => file),
  );
  const order = [...new Set(files)];
  for (const [index, file] of order.entries()) await copyFile(file, join(tree, `${String(index).padStart(2, '0')}.ko`));
  await writeFile(join(tree, 'init'), await readFile(join(import.meta.dirname, 'machine-init.sh')), { mode: 0o755 });
  run('sh', '-euc', 'cd "$1"; find . | LC_ALL=C sort | cpio -o -H newc --quiet -R 0:0 | gzip -1n >"$2"', 'sh', tree, target);
}

if (process.argv[1] === import.meta.filename) {
  const names = process.argv[2] === '--all' ? Object.keys(KINDS) : [process.argv[2]];
  for (const name of names) console.log(await machineImage(name));
}
