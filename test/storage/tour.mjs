import { execFileSync } from 'node:child_process';
import { realpathSync, writeFileSync } from 'node:fs';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { buildSync } from 'esbuild';
import { stockIncus, stockLxd } from '../../tools/debian.mjs';
import { cache } from '../fixtures/images/debian-tree.mjs';
import { enterOwnNetwork, withCephOutside } from './ceph-machine.mjs';
import { addCephfs } from './cephfs-servers.mjs';
import { withInstalledProduct } from './installed-product.mjs';
import { LEAN, NESTING_CPU, runInMachine } from './machine.mjs';

/**
 * @import { MachineOptions } from './machine.mjs'
 * @typedef {MachineOptions & { folders?: Record<string, string>, onLine?: (line: string) => void }} ScriptOptions
 * @typedef {{ kind: string, what: string, server: 'ours' | 'stock', ms: number }} Timing
 */

const root = join(import.meta.dirname, '../..');
const LIMIT_MS = 3600 * 1000;

/**
 * Runs the installed daemon with containers on these kinds of pools: see tour.sh. Packs the result of the last `npm run build`.
 * @param {readonly string[]} kinds
 * @param {readonly string[]} modules Kernel modules.
 * @returns Whether everything passed.
 */
export const tourInMachine = (kinds, modules) =>
  kinds.includes('cephfs')
    ? inMachine('tour-cephfs.sh', '', { ...LEAN, modules: [...modules, 'bridge', 'veth', 'overlay'] })
    : inMachine('tour.sh', `KINDS='${kinds.join(' ')}'`, {
        modules: [...modules, 'bridge', 'veth', 'overlay'],
        folders: { 'vm.vma': proxmoxBackup() },
      });

function proxmoxBackup() {
  const contents = `import { markedVma } from './foreign-guests.ts'; process.stdout.write(markedVma());`;
  const stdin = { contents, resolveDir: join(root, 'test/fixtures/images') };
  const [script] = buildSync({ stdin, bundle: true, platform: 'node', write: false }).outputFiles;
  const path = join(root, '.build/vm.vma');
  writeFileSync(path, execFileSync(process.execPath, { input: script?.text }));
  return path;
}

/**
 * Backups of everything that such pools hold: see backups.sh.
 * @param {readonly string[]} kinds
 * @param {readonly string[]} modules
 */
export const backupsInMachine = (kinds, modules) =>
  inMachine('backups.sh', `KINDS='${kinds.join(' ')}'`, { ...LEAN, modules: [...modules, 'bridge', 'veth', 'overlay'] });

/** The kernel would load most of them by itself, which takes longer under emulation than `nft` and `tc` may. */
const NETWORK_MODULES = [
  ...['bridge', 'veth', 'overlay', 'br_netfilter', 'nf_conntrack_bridge', 'nft_reject_bridge', 'nft_meta_bridge'],
  ...['nft_ct', 'nft_masq', 'nft_chain_nat', 'act_police', 'sch_ingress', 'sch_htb', 'cls_u32'],
];

/**
 * Networks, with Debian's modules for them: see networks.sh.
 * @param {readonly string[]} parts The parts of the script to run, or none for all.
 */
export const networksInMachine = (parts) => inMachine('networks.sh', `PARTS='${parts.join(' ')}'`, { modules: NETWORK_MODULES });

/** What `lxd-to-incus` says when it begins a step. */
const STEPS = ['Stopping', 'Moving', 'Writing', 'Giving', 'Starting'];

/**
 * `lxd-to-incus` with such pools: see takeover.sh.
 * @param {string} source `incus` or `lxd`.
 * @param {readonly string[]} kinds
 * @param {readonly string[]} modules
 * @param {string} match A regular expression: at which steps it is killed first.
 */
export function takeoverInMachine(source, kinds, modules, match) {
  const stock = source === 'lxd' ? stockLxd(cache) : stockIncus(cache);
  if (stock === undefined) throw new Error(`There is no ${source} for this machine`);
  const killAt = STEPS.filter((step) => new RegExp(match).test(step)).join(' ');
  if (kinds.some((kind) => kind.startsWith('ceph')))
    return inMachine('takeover-ceph.sh', `KILL_AT='${killAt}'`, {
      ...LEAN,
      modules: ['rbd', 'ceph', 'bridge', 'veth', 'overlay'],
      folders: { stock: join(cache, 'stock-incus') },
    });
  if (kinds.includes('lvmcluster'))
    return inMachine('takeover-lvmcluster.sh', '', {
      ...LEAN,
      image: 'shared',
      modules: [...modules, 'bridge', 'veth', 'overlay'],
      folders: { stock: join(cache, 'stock-incus'), 'lvmlockd.sh': join(import.meta.dirname, 'lvmlockd.sh') },
    });
  return inMachine('takeover.sh', `SOURCE=${source} KINDS='${kinds.join(' ')}' KILL_AT='${killAt}'`, {
    modules: [...modules, 'bridge', 'veth', 'overlay', 'kvm_amd', 'vhost_vsock'],
    memoryMib: 4096,
    ...LEAN,
    // The source wants KVM, and runs nothing with it.
    hardware: NESTING_CPU,
    folders: { [`stock-${source}`]: join(cache, `stock-${source}`), 'libraries/libuv.so.1': libraryFile('libuv.so.1') },
  });
}

/** @returns {Record<'image' | 'agents' | 'kernel' | 'initrd', string>} */
const machineFiles = () =>
  JSON.parse(execFileSync(process.execPath, [join(root, 'tools/virtual-machine-image.mjs')], { encoding: 'utf8' }));

/**
 * Finds a shared library of the host, which the VM lacks.
 * @param {string} name
 */
function libraryFile(name) {
  const line = execFileSync('ldconfig', ['-p'], { encoding: 'utf8' })
    .split('\n')
    .find((known) => known.trim().startsWith(`${name} `));
  if (line === undefined) throw new Error(`${name} is missing`);
  return realpathSync(line.replace(/^.*=> /, ''));
}

/** USB and PCI devices for containers and virtual machines: see hardware.sh. The machine has an IOMMU, and emulated devices to pass. */
export const hardwareInMachine = () =>
  inMachine('hardware.sh', '', {
    image: 'devices',
    modules: ['bridge', 'veth', 'overlay', 'tun', 'xhci_pci', 'usb_storage', 'sd_mod', 'usbhid', 'e1000e', 'vfio_pci'],
    memoryMib: 4096,
    kernelOptions: 'intel_iommu=on',
    hardware: [
      ...['-machine', 'kernel-irqchip=split', '-device', 'intel-iommu,intremap=on,caching-mode=on'],
      ...['-device', 'qemu-xhci,id=usb', '-blockdev', 'null-co,node-name=stick,size=1048576'],
      ...['-device', 'usb-storage,bus=usb.0,drive=stick,serial=STICK', '-device', 'usb-tablet,bus=usb.0,serial=TABLET'],
      ...['-device', 'pcie-root-port,id=port1,chassis=1', '-device', 'e1000e,bus=port1,mac=52:54:00:00:00:01'],
      ...['-device', 'pcie-root-port,id=port2,chassis=2', '-device', 'e1000e,bus=port2,mac=52:54:00:00:00:02'],
      ...['-device', 'pcie-root-port,id=port3,chassis=3', '-device', 'secondary-vga,bus=port3'],
    ],
  });

/** A virtual machine on the kernel's vhost-vsock and vhost-net: see vsock.sh. */
export async function vsockInMachine() {
  const { image, agents, kernel, initrd } = machineFiles();
  // Under two layers of emulation, firmware and decompression would take a quarter of an hour.
  const boot = await mkdtemp(join(tmpdir(), 'incus-ts-boot-'));
  try {
    const packed = await readFile(kernel);
    // Not through a pipe: xz closes it at the end of the stream, before the rest of the kernel's file.
    await writeFile(join(boot, 'vmlinux.xz'), packed.subarray(packed.indexOf(XZ_MAGIC)));
    execFileSync('xz', ['--decompress', '--single-stream', join(boot, 'vmlinux.xz')]);
    await rm(join(boot, 'vmlinux.xz'), { force: true });
    await writeFile(join(boot, 'initrd'), gunzipSync(await readFile(initrd)));
    return await inMachine('vsock.sh', '', {
      ...LEAN,
      image: 'devices',
      modules: ['bridge', 'tun', 'vhost_vsock', 'vhost_net'],
      memoryMib: 4096,
      folders: { agents, boot, 'tiny.tar': image },
    });
  } finally {
    await rm(boot, { recursive: true });
  }
}

/** The limits of helper processes on cgroup v2: see helpers.sh. */
export const helpersInMachine = () =>
  inMachine('helpers.sh', '', { ...LEAN, image: 'devices', modules: ['overlay', 'vhost_vsock', 'vsock_diag'] });

/** A freeze on cgroup v2 and a whole failover on ZFS: see failover.sh. */
export const failoverInMachine = () => inMachine('failover.sh', '', { ...LEAN, modules: ['zfs', 'nf_tables', 'overlay'], memoryMib: 3072 });

/** The watchdog is tested only in a machine: a mistake resets the host. */
export const watchdogInMachine = () => inMachine('watchdog.sh', '', { ...LEAN, modules: [] });

/** Without /etc/apparmor the parser prints a warning before its version, and LXC takes it for missing. */
const APPARMOR_FILES = [
  '/usr/sbin/apparmor_parser',
  '/usr/bin/aa-exec',
  '/etc/apparmor',
  '/etc/apparmor.d',
  '/usr/share/apparmor-features',
];

/** Docker in a container, with AppArmor and only cgroup 2: see docker.sh. */
export function dockerInMachine() {
  const fixtures = join(root, 'test/fixtures');
  const probe = join(root, '.build/syscall-probe');
  execFileSync(process.env['CC'] ?? 'cc', ['-static', '-o', probe, join(fixtures, 'syscall-probe.c')]);
  return inMachine('docker.sh', '', {
    ...LEAN,
    image: 'devices',
    modules: [
      'bridge',
      'veth',
      'overlay',
      'br_netfilter',
      'nft_compat',
      'nft_chain_nat',
      'xt_nat',
      'xt_addrtype',
      'xt_conntrack',
      'xt_MASQUERADE',
    ],
    memoryMib: 3072,
    folders: {
      ...Object.fromEntries(APPARMOR_FILES.map((path) => [`host${path}`, path])),
      probe,
      'docker.tar': execFileSync(process.execPath, [join(fixtures, 'images/debian-docker.mjs')], { encoding: 'utf8' }).trim(),
      'docker-inside.sh': join(fixtures, 'docker-inside.sh'),
    },
  });
}

/**
 * Instances under their AppArmor profiles: see apparmor.sh. The machine gets AppArmor's tools and swtpm from this host.
 * @param {readonly string[]} parts The parts of the script to run, or none for all.
 */
export function apparmorInMachine(parts) {
  const tools = [...APPARMOR_FILES, '/usr/bin/swtpm', '/usr/lib/x86_64-linux-gnu/swtpm'];
  return inMachine('apparmor.sh', `PARTS='${parts.join(' ') || 'devices pools container'}'`, {
    ...LEAN,
    modules: ['tun', 'veth', 'overlay', 'vhost_net', 'vhost_vsock', 'dm-mod', 'dm-thin-pool'],
    memoryMib: 3072,
    folders: {
      ...Object.fromEntries(tools.map((path) => [`host${path}`, path])),
      'host/usr/lib/x86_64-linux-gnu/libtpms.so.0': libraryFile('libtpms.so.0'),
    },
  });
}

const XZ_MAGIC = Buffer.from('fd377a585a00', 'hex');

/**
 * Virtual machines between this daemon and a stock one: see exchange.sh.
 * @param {string} stock The directory with the unpacked stock packages.
 * @param {readonly string[]} parts The parts of the script to run.
 */
export const exchangeInMachine = (stock, parts) =>
  inMachine('exchange.sh', `PARTS='${parts.join(' ')}'`, {
    ...LEAN,
    // On a CPU that is slower to emulate, stock misses its own 10 s limit for the start of rsync.
    hardware: NESTING_CPU,
    image: 'devices',
    modules: ['bridge', 'veth', 'tun', 'kvm_amd', 'vhost_vsock', 'vhost_net'],
    memoryMib: 4096,
    folders: { stock },
  });

/**
 * How long commands take on such pools, beside a stock daemon: see speed.sh.
 * @param {readonly string[]} kinds
 * @param {readonly string[]} modules
 * @param {{ stock: string, rounds: number, onTime: (timing: Timing) => void }} options `stock` has the unpacked stock packages.
 */
export const speedInMachine = (kinds, modules, { stock, rounds, onTime }) =>
  inMachine('speed.sh', `KINDS='${kinds.join(' ')}' ROUNDS=${rounds}`, {
    ...LEAN,
    modules: [...modules, 'bridge', 'veth', 'overlay'],
    folders: { stock, 'libraries/libuv.so.1': libraryFile('libuv.so.1') },
    onLine: (line) => (line.startsWith('{"kind"') ? onTime(JSON.parse(line)) : console.log(line)),
  });

/**
 * ZFS streams between this daemon and a stock one, and delegation: see zfs-peers.sh.
 * @param {readonly string[]} parts The parts of the script to run, or none for all.
 */
export function zfsPeersInMachine(parts) {
  stockIncus(cache);
  return inMachine('zfs-peers.sh', `PARTS='${parts.join(' ') || 'containers volumes pools delegation'}'`, {
    ...LEAN,
    modules: ['zfs', 'bridge', 'veth', 'overlay'],
    folders: { stock: join(cache, 'stock-incus') },
  });
}

/**
 * Runs a script with the installed product.
 * @param {string} script
 * @param {string} variables
 * @param {ScriptOptions} options With the module `rbd` or `ceph`, the machine gets a Ceph cluster.
 * @returns Whether it succeeded.
 */
async function inMachine(script, variables, options) {
  if (!options.modules.some((name) => name === 'rbd' || name === 'ceph')) return inOwnMachine(script, variables, options);
  await enterOwnNetwork();
  return withCephOutside(async ({ ceph, hardware, fill }) => {
    if (options.modules.includes('ceph')) await addCephfs(ceph, 'suite');
    return inOwnMachine(script, variables, { ...options, image: 'shared', hardware: [...(options.hardware ?? []), ...hardware] }, fill);
  });
}

/** @param {string} script @param {string} variables @param {ScriptOptions} options @param {(payload: string) => Promise<void>} [fill] */
async function inOwnMachine(script, variables, { folders = {}, onLine = (line) => console.log(line), ...machine }, fill) {
  return withInstalledProduct({ ...folders, [script]: join(import.meta.dirname, script) }, async (payload) => {
    await fill?.(payload);
    await writeFile(join(payload, 'tour'), `${variables} exec bash /payload/${script}\n`);
    const { status, console: said } = await runInMachine({ ...machine, payload, command: 'tour', limitMs: LIMIT_MS }, onLine);
    if (status === undefined) console.log(said.slice(-4000));
    return status === 0;
  });
}
