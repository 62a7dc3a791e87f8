/**
 * Makes a small VM from Debian's kernel and its static BusyBox, for the tests: `virtual-machine-image.mjs [--arm64] [DIR]`
 * fills DIR (default: in the cache of the tests) unless that was done before, and prints one line of JSON:
 *
 *   kernel, initrd   to be booted directly, the fastest way
 *   disk             raw, 24 MB, boots by UEFI without Secure Boot; its file system is /disk in the guest
 *   image            unified image for `incus image import`
 *   metadata, rootfs the same as a split image
 *   agents           directory with the stock agent, as INCUS_AGENT_PATH has it
 *
 * Needs the packages in VIRTUAL_MACHINE_PACKAGES of debian.mjs, and Debian's mirror the first time.
 */
import { execFileSync } from 'node:child_process';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { codename, stockAgent, unpack as unpackForeign } from './debian.mjs';
import { packReproducibly } from './images/reproducible-tar.mjs';

/** Raise this whenever the result changes. */
const RECIPE = 3;
const MODULES = [
  ...['virtio_pci', 'virtio_blk', 'virtio_net', 'virtio_console', 'virtio_scsi', 'virtio_rng', 'virtio_balloon', 'virtio_input'],
  ...['vmw_vsock_virtio_transport', 'virtiofs', '9p', '9pnet_virtio', 'nvme', 'xhci-pci', 'usb-storage', 'uas'],
  ...['sd_mod', 'sr_mod', 'cdrom', 'isofs', 'vfat', 'nls_ascii', 'nls_cp437', 'nls_utf8', 'ext4', 'button', 'evdev'],
];
const isArm = process.argv.includes('--arm64');
const ARCHITECTURE = isArm ? 'aarch64' : 'x86_64';
const COMMAND_LINE = isArm ? 'console=ttyAMA0 quiet' : 'console=tty0 console=ttyS0 quiet no_timer_check';

const cache = process.env.INCUS_TEST_CACHE ?? '/var/cache/incus-ts-tests';
const target =
  process.argv.slice(2).find((word) => word !== '--arm64') ?? join(cache, `virtual-machine${isArm ? '-arm64' : ''}-r${RECIPE}`);
const record = join(target, 'files.json');

/** @param {string} program @param {...string} args */
const run = (program, ...args) => execFileSync(program, args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'], maxBuffer: 1 << 26 });

if (!existsSync(record)) {
  mkdirSync(dirname(target), { recursive: true });
  const work = mkdtempSync(`${target}.new-`);
  try {
    make(work);
    rmSync(target, { recursive: true, force: true });
    renameSync(work, target);
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}
console.log(readFileSync(record, 'utf8').trim());

/** @param {string} work */
function make(work) {
  const hostHasPackages = !isArm && codename() === 'bookworm';
  const packages = hostHasPackages ? unpack(work, [kernelPackage(), 'systemd-boot-efi']) : unpackBookworm(work);
  const kernel = join(work, 'vmlinuz');
  copyFileSync(fileIn(join(packages, 'boot'), 'vmlinuz-'), kernel);
  const initrd = makeInitrd(work, packages);
  const loaders = join(packages, 'usr/lib/systemd/boot/efi');
  const boot = isArm
    ? withBootLoader(work, { kernel, initrd, loader: join(loaders, 'systemd-bootaa64.efi') })
    : asOneProgram(work, { kernel, initrd, stub: join(loaders, 'linuxx64.efi.stub') });
  const disk = makeDisk(work, boot);
  const rootfs = join(work, 'rootfs.img');
  run('qemu-img', 'convert', '-c', '-O', 'qcow2', disk, rootfs);
  const metadata = {
    architecture: ARCHITECTURE,
    creation_date: 1_700_000_000,
    properties: { architecture: ARCHITECTURE, description: 'Small virtual machine', name: 'tiny', os: 'BusyBox', type: 'disk-kvm.img' },
  };
  // JSON is YAML.
  writeFileSync(join(work, 'metadata.yaml'), JSON.stringify(metadata));
  packReproducibly(work, join(work, 'metadata.tar'), ['metadata.yaml']);
  packReproducibly(work, join(work, 'image.tar'), ['metadata.yaml', 'rootfs.img']);
  const agent = isArm ? join(packages, 'usr/libexec/incus/incus-agent') : stockAgent(cache, console.error);
  if (agent === undefined) throw new Error('the package incus-agent is missing');
  mkdirSync(join(work, 'agents'));
  copyFileSync(agent, join(work, `agents/incus-agent.linux.${ARCHITECTURE}`));
  rmSync(packages, { recursive: true });
  const files = {
    kernel: 'vmlinuz',
    initrd: 'initrd.gz',
    disk: 'disk.img',
    image: 'image.tar',
    metadata: 'metadata.tar',
    rootfs: 'rootfs.img',
    agents: 'agents',
  };
  const paths = Object.fromEntries(Object.entries(files).map(([name, file]) => [name, join(target, file)]));
  writeFileSync(join(work, 'files.json'), `${JSON.stringify({ ...paths, commandLine: COMMAND_LINE })}\n`);
}

/** @param {string} directory @param {string} prefix @returns The path of the first file whose name starts with `prefix`. */
function fileIn(directory, prefix = '') {
  const name = readdirSync(directory).find((each) => each.startsWith(prefix));
  if (name === undefined) throw new Error(`${directory}/${prefix}* is missing`);
  return join(directory, name);
}

/** The name of the current kernel's package, which the metapackage depends on. */
function kernelPackage() {
  const match = /Depends: (linux-image-[\w.+-]+)/.exec(run('apt-cache', 'depends', 'linux-image-amd64'));
  if (match?.[1] === undefined) throw new Error('apt knows no kernel: run apt-get update');
  return match[1];
}

/**
 * Unpacks packages without installing them.
 * @param {string} work
 * @param {readonly string[]} packages
 * @returns The directory with their files.
 */
function unpack(work, packages) {
  const debs = join(work, 'debs');
  mkdirSync(debs);
  execFileSync('apt-get', ['-q', '-o', 'APT::Sandbox::User=root', 'download', ...packages], {
    cwd: debs,
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  const tree = join(work, 'packages');
  for (const deb of readdirSync(debs)) run('dpkg-deb', '-x', join(debs, deb), tree);
  rmSync(debs, { recursive: true });
  return tree;
}

/**
 * For a different architecture or distribution than the host's. The paths and addresses in this script are those of Debian 12.
 * @param {string} work
 * @returns The directory with the files of the packages.
 */
function unpackBookworm(work) {
  const architecture = isArm ? 'arm64' : 'amd64';
  const [root, state] = [join(work, 'packages'), join(work, 'apt')];
  /** @param {readonly string[]} names @param {string} suite */
  const fetch = (names, suite) => {
    if (!unpackForeign(names, { root, state, suites: [suite], architecture }, console.error))
      throw new Error(`no ${names} for ${architecture}`);
  };
  fetch([`linux-image-${architecture}`, 'systemd-boot-efi', ...(isArm ? ['busybox-static'] : [])], 'bookworm');
  const current = fileIn(join(state, 'debs'), `linux-image-${architecture}_`);
  fetch([run('dpkg-deb', '--field', current, 'Depends').replace(/\s.*/s, '')], 'bookworm');
  if (isArm) fetch(['incus-agent'], 'bookworm-backports');
  rmSync(state, { recursive: true });
  return root;
}

/**
 * BusyBox, the modules above with what they need, and virtual-machine-init.sh as the first process.
 * @param {string} work
 * @param {string} packages
 */
function makeInitrd(work, packages) {
  const root = join(work, 'root');
  for (const folder of ['bin', 'dev', 'etc', 'mnt', 'proc', 'sys', 'tmp', 'usr/share/udhcpc'])
    mkdirSync(join(root, folder), { recursive: true });
  const busybox = ['/bin/busybox', '/usr/bin/busybox'].map((path) => (isArm ? join(packages, path) : path)).find(existsSync);
  if (busybox === undefined) throw new Error('busybox is not installed');
  copyFileSync(busybox, join(root, 'bin/busybox'));
  const version = basename(fileIn(join(packages, 'lib/modules')));
  run('depmod', '-b', packages, version);
  for (const module of MODULES) {
    const needed = run('modprobe', '-d', packages, '-S', version, '--show-depends', module);
    for (const [, file = ''] of needed.matchAll(/^insmod (\S+)/gm)) {
      const copy = join(root, file.slice(packages.length));
      mkdirSync(dirname(copy), { recursive: true });
      copyFileSync(file, copy);
    }
  }
  for (const file of ['order', 'builtin', 'builtin.modinfo'])
    copyFileSync(join(packages, 'lib/modules', version, `modules.${file}`), join(root, 'lib/modules', version, `modules.${file}`));
  run('depmod', '-b', root, version);
  writeFileSync(join(root, 'etc/passwd'), 'root:x:0:0:root:/root:/bin/sh\n');
  writeFileSync(join(root, 'etc/group'), 'root:x:0:\n');
  writeFileSync(join(root, 'usr/share/udhcpc/default.script'), readFileSync(join(import.meta.dirname, 'images/udhcpc.sh')), {
    mode: 0o755,
  });
  writeFileSync(join(root, 'init'), readFileSync(join(import.meta.dirname, 'images/virtual-machine-init.sh')), { mode: 0o755 });
  const initrd = join(work, 'initrd.gz');
  run('sh', '-euc', 'cd "$1"; find . | LC_ALL=C sort | cpio -o -H newc --quiet -R 0:0 | gzip -1n >"$2"', 'sh', root, initrd);
  rmSync(root, { recursive: true });
  return initrd;
}

/**
 * Uses a boot loader, because Debian's objcopy for x86 cannot write arm64 programs.
 * @param {string} work
 * @param {{ kernel: string, initrd: string, loader: string }} files
 * @returns The directory with the files of the disk.
 */
function withBootLoader(work, { kernel, initrd, loader }) {
  const boot = join(work, 'boot');
  for (const folder of ['EFI/BOOT', 'loader/entries']) mkdirSync(join(boot, folder), { recursive: true });
  for (const [name, file] of Object.entries({ 'EFI/BOOT/BOOTAA64.EFI': loader, kernel, initrd })) copyFileSync(file, join(boot, name));
  writeFileSync(join(boot, 'loader/entries/guest.conf'), `linux /kernel\ninitrd /initrd\noptions ${COMMAND_LINE}\n`);
  return boot;
}

/**
 * Kernel, initrd and command line in one program for UEFI.
 * @param {string} work
 * @param {{ kernel: string, initrd: string, stub: string }} files
 * @returns The directory with the files of the disk.
 */
function asOneProgram(work, { kernel, initrd, stub }) {
  writeFileSync(join(work, 'cmdline'), COMMAND_LINE);
  /** @type {[name: string, file: string, address: number][]} */
  const sections = [
    ['.osrel', '/etc/os-release', 0x20000],
    ['.cmdline', join(work, 'cmdline'), 0x30000],
    ['.linux', kernel, 0x2000000],
    ['.initrd', initrd, 0x3000000],
  ];
  const boot = join(work, 'boot');
  mkdirSync(join(boot, 'EFI/BOOT'), { recursive: true });
  const options = sections.flatMap(([name, file, at]) => [
    '--add-section',
    `${name}=${file}`,
    '--change-section-vma',
    `${name}=0x${at.toString(16)}`,
  ]);
  run('objcopy', ...options, stub, join(boot, 'EFI/BOOT/BOOTX64.EFI'));
  rmSync(join(work, 'cmdline'));
  return boot;
}

/**
 * One FAT file system, without partitions.
 * @param {string} work
 * @param {string} boot
 */
function makeDisk(work, boot) {
  const disk = join(work, 'disk.img');
  const bytes = readdirSync(boot, { recursive: true, encoding: 'utf8' }).reduce((sum, name) => sum + statSync(join(boot, name)).size, 0);
  run('truncate', '-s', `${Math.ceil(bytes / 2 ** 20) + 8}M`, disk);
  run('mkfs.vfat', '-n', 'GUEST', disk);
  run('mcopy', '-s', '-i', disk, ...readdirSync(boot).map((name) => join(boot, name)), '::/');
  rmSync(boot, { recursive: true });
  return disk;
}
