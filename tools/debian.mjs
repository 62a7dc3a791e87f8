/** What the project needs of Debian, and how it gets it. Plain Node: runs before anything is installed. */
import { spawnSync } from 'node:child_process';
import { appendFileSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** To compile native npm packages and our helper. */
export const BUILD_PACKAGES = ['gcc', 'g++', 'make', 'python3', 'libc6-dev'];
/** To run containers, networks and images. */
export const RUN_PACKAGES = [
  'lxc',
  'dnsmasq-base',
  'nftables',
  'iproute2',
  'procps',
  'util-linux',
  'tar',
  'gzip',
  'isal',
  'xz-utils',
  'zstd',
  'squashfs-tools',
  'squashfs-tools-ng',
  'uidmap',
  'rsync',
  'acl',
  'attr',
  'btrfs-progs',
  'busybox-static',
];
/** To run virtual machines. */
export const VIRTUAL_MACHINE_PACKAGES = ['qemu-system-x86', 'qemu-utils', 'ovmf', 'seabios', 'swtpm', 'genisoimage'];
/** What only the tests use. */
export const TEST_PACKAGES = [
  'apparmor',
  'debootstrap',
  'dpkg-dev',
  'curl',
  'jq',
  'sqlite3',
  'openssl',
  'socat',
  'udhcpc',
  'bind9-dnsutils',
  'bird2',
  'iputils-ping',
  'python3',
  'expect',
  'openssh-client',
  'bzip2',
  'lz4',
  'prometheus',
  // A complete OVN, with its switch in user space.
  ...['openvswitch-switch', 'ovn-central', 'ovn-host', 'ovn-ic', 'ovn-ic-db', 'ethtool'],
  // For the small virtual machine.
  ...['binutils', 'cpio', 'dosfstools', 'fdisk', 'kmod', 'mtools'],
];

export const isRoot = () => process.getuid?.() === 0;
export const isDebian = () => existsSync('/etc/debian_version') && spawnSync('apt-get', ['--version']).status === 0;

export function missingPackages(names) {
  const { stdout } = spawnSync('dpkg-query', ['-W', '-f', '${Package} ${db:Status-Abbrev}\n', ...names], { encoding: 'utf8' });
  const installed = new Set(
    (stdout ?? '')
      .split('\n')
      .filter((line) => line.split(' ')[1]?.startsWith('ii'))
      .map((line) => line.split(' ')[0]),
  );
  return names.filter((name) => !installed.has(name));
}

/** Installs what is missing and says so. Nothing is started by it. */
export function ensurePackages(names, say = console.log) {
  const missing = missingPackages(names);
  if (missing.length === 0) return;
  if (!isRoot()) throw new Error(`these Debian packages are needed, and installing them needs root: ${missing.join(' ')}`);
  say(`Installing Debian packages: ${missing.join(' ')}`);
  apt(['update', '-q'], { quiet: true });
  apt(['install', '-y', '-q', '--no-install-recommends', ...missing]);
}

/**
 * Gives root the ids that unprivileged containers are mapped to, as Debian's own package of Incus does: where newuidmap is
 * installed LXC insists on an entry, so that nobody else is given the same ids.
 */
export function ensureSubordinateIds(say = console.log) {
  for (const file of ['/etc/subuid', '/etc/subgid']) {
    const text = existsSync(file) ? readFileSync(file, 'utf8') : '';
    if (/^(root|0):/m.test(text)) continue;
    say(`Giving root the ids from 1000000 in ${file}`);
    appendFileSync(file, `${text === '' || text.endsWith('\n') ? '' : '\n'}root:1000000:1000000000\n`);
  }
}

function apt(args, { quiet = false } = {}) {
  const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive', RUNLEVEL: '1' };
  const result = spawnSync('apt-get', args, { env, encoding: 'utf8', maxBuffer: 64 * 1024 * 1024 });
  if (result.status !== 0 && !quiet) throw new Error(`apt-get ${args[0]} failed:\n${(result.stderr + result.stdout).slice(-4000)}`);
}

/**
 * The stock client and daemon 6.0 for comparison, unpacked into `cache` and not installed: the machine stays as it is.
 * Undefined where Debian has none for this release.
 * @returns {{ client: string, daemon: string, libraries: string } | undefined}
 */
export function stockIncus(cache, say = console.log) {
  const root = join(cache, 'stock-incus');
  const found = { client: join(root, 'usr/bin/incus'), daemon: join(root, 'usr/libexec/incus/incusd'), libraries: libraryPath(root) };
  if (existsSync(found.client) && existsSync(found.daemon)) return { ...found, libraries: libraryPath(root) };
  const codename = /VERSION_CODENAME=(\w+)/.exec(readFileSync('/etc/os-release', 'utf8'))?.[1];
  if (!isRoot() || codename !== 'bookworm') return undefined;
  say('Fetching the stock client and daemon from bookworm-backports (unpacked beside the tests, not installed)');
  const packages = ['incus-client', 'incus-base', 'libcowsql0', 'libraft0'];
  if (!unpack(packages, { root, state: join(cache, 'backports'), suites: ['bookworm-backports', 'bookworm'] }, say)) return undefined;
  return existsSync(found.client) && existsSync(found.daemon) ? { ...found, libraries: libraryPath(root) } : undefined;
}

/**
 * The program that stock images run in virtual machines, of 6.0. Undefined where it cannot be had.
 * @returns {string | undefined}
 */
export function stockAgent(cache, say = console.log) {
  const root = join(cache, 'stock-agent');
  const agent = join(root, 'usr/libexec/incus/incus-agent');
  if (existsSync(agent)) return agent;
  return unpack(['incus-agent'], { root, state: join(cache, 'backports'), suites: ['bookworm-backports'] }, say) ? agent : undefined;
}

/**
 * The stock client of 7.0 LTS, from trixie-backports. It asks for nothing but a libc, which that of bookworm is new enough for.
 * Undefined where it cannot be had.
 * @returns {string | undefined}
 */
export function stockClient70(cache, say = console.log) {
  const root = join(cache, 'stock-client-7.0');
  const client = join(root, 'usr/bin/incus');
  if (existsSync(client)) return client;
  const codename = /VERSION_CODENAME=(\w+)/.exec(readFileSync('/etc/os-release', 'utf8'))?.[1];
  if (!isRoot() || !['bookworm', 'trixie'].includes(codename)) return undefined;
  say('Fetching the stock client of 7.0 from trixie-backports (unpacked beside the tests, not installed)');
  const isThere = unpack(['incus-client'], { root, state: join(cache, 'backports-7.0'), suites: ['trixie-backports'] }, say);
  return isThere && spawnSync(client, ['--version']).status === 0 ? client : undefined;
}

/**
 * LXD 5.0 with its client, for tests that take its data over. Undefined where Debian has none for this release.
 * @returns {{ client: string, daemon: string, libraries: string } | undefined}
 */
export function stockLxd(cache, say = console.log) {
  const root = join(cache, 'stock-lxd');
  const [client, daemon] = [join(root, 'usr/bin/lxc'), join(root, 'usr/bin/lxd')];
  if (!existsSync(daemon)) {
    const codename = /VERSION_CODENAME=(\w+)/.exec(readFileSync('/etc/os-release', 'utf8'))?.[1];
    if (!isRoot() || codename !== 'bookworm') return undefined;
    say('Fetching LXD from bookworm (unpacked beside the tests, not installed)');
    const packages = ['lxd', 'lxd-client', 'libraft2', 'libdqlite0'];
    if (!unpack(packages, { root, state: join(cache, 'lxd'), suites: ['bookworm'] }, say)) return undefined;
  }
  return existsSync(client) && existsSync(daemon) ? { client, daemon, libraries: libraryPath(root) } : undefined;
}

/**
 * The QEMU of a newer Debian, with its libraries, for x86_64 and arm64 guests. Firmware stays that of this machine.
 * @param {string} cache @param {string} suite
 * @returns {string | undefined} A directory with its programs, for the front of PATH.
 */
export function newerQemu(cache, suite, say = console.log) {
  const [root, programs, state] = ['root', 'bin', 'apt'].map((name) => join(cache, `qemu-${suite}`, name));
  if (existsSync(join(programs, 'qemu-system-x86_64'))) return programs;
  say(`Fetching QEMU from ${suite} (unpacked beside the tests, not installed)`);
  const packages = ['qemu-system-x86', 'qemu-system-arm', 'qemu-utils', 'qemu-system-modules-spice'];
  if (process.arch !== 'x64' || !unpack(packages, { root, state, suites: [suite], withDependencies: true }, say)) return undefined;
  rmSync(state, { recursive: true });
  mkdirSync(programs, { recursive: true });
  const lib = join(root, 'usr/lib/x86_64-linux-gnu');
  const data = ['share/qemu', 'share/seabios', 'lib/ipxe/qemu'].map((path) => `-L '${root}/usr/${path}'`).join(' ');
  for (const name of ['qemu-nbd', 'qemu-system-aarch64', 'qemu-system-x86_64']) {
    const start = `'${lib}/ld-linux-x86-64.so.2' --library-path '${lib}:${lib}/pulseaudio' '${root}/usr/bin/${name}'`;
    const script = `#!/bin/sh\nQEMU_MODULE_DIR='${lib}/qemu' exec ${start} ${name.includes('system') ? data : ''} "$@"\n`;
    writeFileSync(join(programs, name), script, { mode: 0o755 });
  }
  return programs;
}

/**
 * Unpacks packages of other suites below `root`, with apt's lists and downloads in `state`: the machine's own stay as they are.
 * The first suite is preferred. @returns Whether all of them could be had.
 * @param {string[]} packages
 * @param {{ root: string, state: string, suites: string[], architecture?: string, withDependencies?: boolean }} place
 */
export function unpack(packages, { root, state, suites, architecture, withDependencies = false }, say) {
  mkdirSync(join(state, 'lists/partial'), { recursive: true });
  mkdirSync(join(state, 'debs/partial'), { recursive: true });
  writeFileSync(join(state, 'sources.list'), suites.map((suite) => `deb ${debianMirror()} ${suite} main\n`).join(''));
  writeFileSync(join(state, 'status'), '');
  const settings = {
    'Dir::Etc::sourcelist': join(state, 'sources.list'),
    'Dir::Etc::sourceparts': '-',
    'Dir::State::lists': join(state, 'lists'),
    'APT::Sandbox::User': 'root',
    ...(architecture === undefined ? {} : { 'APT::Architecture': architecture, 'APT::Architectures': architecture }),
    // Where nothing counts as installed, apt fetches every dependency, libc included.
    ...(withDependencies
      ? { 'Dir::State::status': join(state, 'status'), 'Dir::Cache': state, 'Dir::Cache::archives': join(state, 'debs') }
      : {}),
  };
  const options = Object.entries(settings).flatMap(([key, value]) => ['-o', `${key}=${value}`]);
  const get = (args) => spawnSync('apt-get', [...options, '-q', ...args], { cwd: join(state, 'debs'), encoding: 'utf8' });
  get(['update']);
  for (const name of packages) {
    const result = get([
      ...(withDependencies ? ['install', '--download-only', '--no-install-recommends', '-y'] : ['download']),
      '-t',
      suites[0],
      name,
    ]);
    if (result.status !== 0) {
      say(`The stock packages cannot be had: ${result.stderr.trim().split('\n').at(-1)}`);
      rmSync(root, { recursive: true, force: true });
      return false;
    }
  }
  mkdirSync(root, { recursive: true });
  const isWanted = (name) => name.endsWith('.deb') && (withDependencies || packages.includes(name.split('_')[0]));
  for (const deb of readdirSync(join(state, 'debs')).filter(isWanted)) spawnSync('dpkg-deb', ['-x', join(state, 'debs', deb), root]);
  return true;
}

function libraryPath(root) {
  const base = join(root, 'usr/lib');
  return existsSync(base)
    ? readdirSync(base)
        .filter((name) => name.includes('-linux-'))
        .map((name) => join(base, name))
        .join(':')
    : '';
}

/** The mirror this machine uses, so that a machine with only a local one works as well. */
function debianMirror() {
  for (const file of ['/etc/apt/sources.list', ...listFiles('/etc/apt/sources.list.d')]) {
    if (!existsSync(file)) continue;
    const match = /(?:^URIs:\s*|^deb\s+(?:\[[^\]]*\]\s+)?)(\S+\/debian)\/?(?:\s|$)/m.exec(readFileSync(file, 'utf8'));
    if (match !== null) return match[1];
  }
  return 'http://deb.debian.org/debian';
}

const listFiles = (folder) => (existsSync(folder) ? readdirSync(folder).map((name) => join(folder, name)) : []);
