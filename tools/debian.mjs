/** The Debian packages that the project needs, and how to install or unpack them. Uses only Node, because it runs before `npm ci`. */
import { execFileSync, spawnSync } from 'node:child_process';
import { appendFileSync, copyFileSync, existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { checkDebianPin } from './downloads/debian-pins.mjs';
import { bootLinks, disableServices, START_NO_SERVICES } from './services.mjs';

/**
 * @typedef {(text: string) => void} Say Prints a progress message.
 * @typedef {{ client: string, daemon: string, libraries: string }} StockPrograms `libraries` is a value for LD_LIBRARY_PATH.
 */

/** To compile native npm packages and our helper. */
export const BUILD_PACKAGES = ['gcc', 'g++', 'make', 'python3', 'libc6-dev'];
/** To run containers, networks and images. */
export const RUN_PACKAGES = [
  'lxc',
  'dnsmasq-base',
  'haproxy',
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
  'skopeo',
  'umoci',
  'uidmap',
  'rsync',
  'acl',
  'attr',
  'btrfs-progs',
  'busybox-static',
  // The quickstart prints a command that uses it.
  'curl',
];
/** To run VMs. */
export const VIRTUAL_MACHINE_PACKAGES = ['qemu-system-x86', 'qemu-utils', 'ovmf', 'seabios', 'swtpm', 'swtpm-tools', 'genisoimage'];
/** A Ceph cluster for the tests, and QEMU's client for it. */
export const CEPH_PACKAGES = ['ceph-common', 'ceph-mon', 'ceph-mgr', 'ceph-osd', 'ceph-mds', 'ceph-fuse', 'radosgw', 'qemu-block-extra'];
/** What only the tests use. */
export const TEST_PACKAGES = [
  'apparmor',
  'debootstrap',
  'dpkg-dev',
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
  'lzop',
  'prometheus',
  's3cmd',
  'bindfs',
  // For the web console. Ubuntu has Chromium only as a snap: there its tests run if a browser is installed.
  ...(/^ID=debian$/m.test(osRelease()) ? ['chromium'] : []),
  ...['etcd-server', 'etcd-client'],
  ...['lego', 'pebble'],
  // They stay off on the host. The tests run them in namespaces, on a copy of /etc.
  ...['iptables', 'ufw', 'firewalld'],
  ...['wireguard-tools', 'wireguard-go'],
  // A complete OVN, with its switch in user space.
  ...['openvswitch-switch', 'ovn-central', 'ovn-host', 'ovn-ic', 'ovn-ic-db', 'ethtool'],
  // For the small VM.
  ...['binutils', 'cpio', 'dosfstools', 'fdisk', 'kmod', 'mtools'],
];

export const isRoot = () => process.getuid?.() === 0;
export const isDebian = () => existsSync('/etc/debian_version') && spawnSync('apt-get', ['--version']).status === 0;
export const codename = () => /VERSION_CODENAME=(\w+)/.exec(osRelease())?.[1] ?? '';

function osRelease() {
  return existsSync('/etc/os-release') ? readFileSync('/etc/os-release', 'utf8') : '';
}

/** @param {string[]} args */
function dpkgQuery(...args) {
  return (spawnSync('dpkg-query', args, { encoding: 'utf8', maxBuffer: 64 * 1024 * 1024 }).stdout ?? '').split('\n');
}

function installedPackages() {
  const lines = dpkgQuery('-W', '-f', '${Package} ${db:Status-Status}\n');
  return new Set(lines.filter((line) => line.endsWith(' installed')).map((line) => line.replace(/ .*/, '')));
}

/** @param {readonly string[]} names */
export function missingPackages(names) {
  const installed = installedPackages();
  return [...new Set(names)].filter((name) => !installed.has(name));
}

/**
 * Installs the missing packages. Their services are neither started nor left enabled, also when the installation fails halfway.
 * @param {readonly string[]} names
 * @param {Say} say
 */
export function ensurePackages(names, say = console.log) {
  const missing = missingPackages(names);
  if (missing.length === 0) return;
  if (!isRoot()) throw new Error(`these Debian packages are needed, and installing them needs root: ${missing.join(' ')}`);
  say(`Installing Debian packages: ${missing.join(' ')}`);
  apt(['update', '-q'], { quiet: true });
  const [hadPackages, hadLinks] = [installedPackages(), bootLinks()];
  // Ctrl-C ends apt, and this process stays to disable what apt has enabled until then.
  const outliveInterrupt = () => undefined;
  process.on('SIGINT', outliveInterrupt);
  try {
    apt(['install', '-y', '-q', '--no-install-recommends', '-o', 'DPkg::Lock::Timeout=300', ...missing]);
  } finally {
    const packages = dpkgQuery('-W', '-f', '${binary:Package}\n').filter((name) => name && !hadPackages.has(name.replace(/:.*/, '')));
    const links = bootLinks().filter((link) => !hadLinks.includes(link));
    const disabled = disableServices(links, dpkgQuery('--listfiles', ...packages));
    if (disabled.length > 0) say(`Disabled the services of these packages: ${disabled.join(' ')}`);
    process.off('SIGINT', outliveInterrupt);
  }
}

/**
 * Gives root the ID range of unprivileged containers, as Debian's Incus package does. If newuidmap is installed, LXC requires this entry.
 * @param {Say} say
 */
export function ensureSubordinateIds(say = console.log) {
  for (const file of ['/etc/subuid', '/etc/subgid']) {
    const text = existsSync(file) ? readFileSync(file, 'utf8') : '';
    if (/^(root|0):/m.test(text)) continue;
    say(`Giving root the ids from 1000000 in ${file}`);
    appendFileSync(file, `${text === '' || text.endsWith('\n') ? '' : '\n'}root:1000000:1000000000\n`);
  }
}

/** @param {readonly string[]} args */
function apt(args, { quiet = false } = {}) {
  const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive', ...START_NO_SERVICES };
  const result = spawnSync('apt-get', args, { env, encoding: 'utf8', maxBuffer: 64 * 1024 * 1024 });
  if (result.status !== 0 && !quiet) throw new Error(`apt-get ${args[0]} failed:\n${(result.stderr + result.stdout).slice(-4000)}`);
}

/**
 * Unpacks the stock client and daemon 6.0 into `cache`, for comparisons. Nothing is installed.
 * @param {string} cache
 * @param {Say} say
 * @returns {StockPrograms | undefined} Undefined if this Debian release does not offer them.
 */
export function stockIncus(cache, say = console.log) {
  const root = join(cache, 'stock-incus');
  const found = { client: join(root, 'usr/bin/incus'), daemon: join(root, 'usr/libexec/incus/incusd'), libraries: libraryPath(root) };
  if (existsSync(found.client) && existsSync(found.daemon)) return { ...found, libraries: libraryPath(root) };
  if (!isRoot() || codename() !== 'bookworm') return undefined;
  say('Fetching the stock client and daemon from bookworm-backports (unpacked beside the tests, not installed)');
  const packages = ['incus-client', 'incus-base', 'libcowsql0', 'libraft0'];
  if (!unpack(packages, { root, state: join(cache, 'backports'), suites: ['bookworm-backports', 'bookworm'] }, say)) return undefined;
  return existsSync(found.client) && existsSync(found.daemon) ? { ...found, libraries: libraryPath(root) } : undefined;
}

/** The variables by which tests and benchmarks find the stock programs. @param {StockPrograms | undefined} programs */
export const stockVariables = (programs) =>
  programs && { INCUS_STOCK_CLIENT: programs.client, INCUS_STOCK_DAEMON: programs.daemon, INCUS_STOCK_LIBRARIES: programs.libraries };

/**
 * Unpacks the stock VM agent 6.0.
 * @param {string} cache
 * @param {Say} say
 * @returns {string | undefined} Undefined if the download fails.
 */
export function stockAgent(cache, say = console.log) {
  const root = join(cache, 'stock-agent');
  const agent = join(root, 'usr/libexec/incus/incus-agent');
  if (existsSync(agent)) return agent;
  return unpack(['incus-agent'], { root, state: join(cache, 'backports'), suites: ['bookworm-backports'] }, say) ? agent : undefined;
}

/**
 * Unpacks the stock client 7.0 LTS from trixie-backports. It needs only libc, and bookworm's is new enough.
 * @param {string} cache
 * @param {Say} say
 * @returns {string | undefined} Undefined if it is not available.
 */
export function stockClient70(cache, say = console.log) {
  const root = join(cache, 'stock-client-7.0');
  const client = join(root, 'usr/bin/incus');
  if (existsSync(client)) return client;
  if (!isRoot() || !['bookworm', 'trixie'].includes(codename())) return undefined;
  say('Fetching the stock client of 7.0 from trixie-backports (unpacked beside the tests, not installed)');
  const isThere = unpack(['incus-client'], { root, state: join(cache, 'backports-7.0'), suites: ['trixie-backports'] }, say);
  return isThere && spawnSync(client, ['--version']).status === 0 ? client : undefined;
}

/** The libraries that the 7.0 daemon loads, as trixie names them. */
const LIBRARIES_70 = [
  ...['libc6', 'libgcc-s1', 'libacl1', 'libcap2', 'libudev1', 'libsqlite3-0'],
  ...['libcowsql0', 'libraft0', 'libuv1t64', 'liblz4-1', 'libxxhash0'],
  ...['liblxc1t64', 'libapparmor1', 'libseccomp2', 'libselinux1', 'libpcre2-8-0', 'libdbus-1-3', 'libsystemd0'],
];

/**
 * Unpacks the stock daemon 7.0 LTS from trixie-backports, with the libraries of trixie. The daemon executes itself for its helpers, so a
 * wrapper would not do: their paths are written into the program, which therefore cannot be moved.
 * @param {string} cache
 * @param {Say} say
 * @returns {string | undefined} The program, which needs no LD_LIBRARY_PATH. Undefined if it is not available.
 */
export function stockDaemon70(cache, say = console.log) {
  const root = resolve(cache, 'stock-daemon-7.0');
  const daemon = join(root, 'incusd');
  if (existsSync(daemon)) return daemon;
  if (!isRoot() || process.arch !== 'x64' || !['bookworm', 'trixie'].includes(codename())) return undefined;
  say('Fetching the stock daemon of 7.0 from trixie-backports (unpacked beside the tests, not installed)');
  const state = join(cache, 'stock-daemon-7.0-apt');
  if (!unpack(['incus-base', 'patchelf', ...LIBRARIES_70], { root, state, suites: ['trixie-backports', 'trixie'] }, say)) return undefined;
  rmSync(state, { recursive: true });
  const unpacked = join(root, 'usr/libexec/incus/incusd');
  bindToLibraries(root, unpacked);
  execFileSync(unpacked, ['--version']);
  renameSync(unpacked, daemon);
  return daemon;
}

/**
 * Unpacks a lego with more DNS providers than that of Debian 12 and 13. It needs only libc, and bookworm's is new enough.
 * @param {string} cache
 * @param {Say} say
 * @returns {boolean} Whether it is there.
 */
export function newerLego(cache, say = console.log) {
  const root = join(cache, 'newer-lego');
  if (existsSync(join(root, 'usr/bin/lego'))) return true;
  if (!isRoot() || !['bookworm', 'trixie'].includes(codename())) return false;
  say('Fetching lego from trixie-backports (unpacked beside the tests, not installed)');
  return unpack(['lego'], { root, state: join(cache, 'newer-lego-apt'), suites: ['trixie-backports'] }, say);
}

/**
 * Unpacks sshd and rclone, which serve backup repositories to the tests. Installed, sshd would be a service of this host.
 * @param {string} cache
 * @param {Say} say
 * @returns {boolean} Whether they are there.
 */
export function backupServers(cache, say = console.log) {
  const root = join(cache, 'backup-servers');
  if (existsSync(join(root, 'usr/sbin/sshd')) && existsSync(join(root, 'usr/bin/rclone'))) return true;
  if (!isRoot() || codename() !== 'bookworm') return false;
  say('Fetching sshd and rclone from bookworm (unpacked beside the tests, not installed)');
  return unpack(['openssh-server', 'libwrap0', 'rclone'], { root, state: join(cache, 'backup-servers-apt'), suites: ['bookworm'] }, say);
}

/**
 * Unpacks PostgreSQL, Redis and nginx with their libraries. The tests of stacks make images of them.
 * @param {string} cache
 * @param {Say} say
 * @returns {boolean} Whether they are there.
 */
export function stackServers(cache, say = console.log) {
  const root = join(cache, 'stack-servers');
  if (['usr/lib/postgresql/15/bin/postgres', 'usr/bin/redis-cli', 'usr/sbin/nginx'].every((path) => existsSync(join(root, path))))
    return true;
  say('Fetching PostgreSQL, Redis and nginx from bookworm (unpacked beside the tests, not installed)');
  const place = { root, state: join(cache, 'stack-servers-apt'), withDependencies: true };
  return isRoot() && unpack(['postgresql-15', 'redis-tools', 'nginx', 'tzdata'], { ...place, suites: ['bookworm'] }, say);
}

/**
 * Unpacks LXD 5.0 and its client, for the takeover tests.
 * @param {string} cache
 * @param {Say} say
 * @returns {StockPrograms | undefined} Undefined if this Debian release does not offer it.
 */
export function stockLxd(cache, say = console.log) {
  const root = join(cache, 'stock-lxd');
  const [client, daemon] = [join(root, 'usr/bin/lxc'), join(root, 'usr/bin/lxd')];
  if (!existsSync(daemon)) {
    if (!isRoot() || codename() !== 'bookworm') return undefined;
    say('Fetching LXD from bookworm (unpacked beside the tests, not installed)');
    const packages = ['lxd', 'lxd-client', 'libraft2', 'libdqlite0'];
    if (!unpack(packages, { root, state: join(cache, 'lxd'), suites: ['bookworm'] }, say)) return undefined;
  }
  return existsSync(client) && existsSync(daemon) ? { client, daemon, libraries: libraryPath(root) } : undefined;
}

/**
 * The QEMU of a newer Debian, with its libraries, for x86_64 and arm64 guests. Firmware stays that of this host.
 * @param {string} cache
 * @param {string} suite
 * @param {Say} say
 * @returns {string | undefined} A directory with its programs, for the front of PATH.
 */
export function newerQemu(cache, suite, say = console.log) {
  const base = join(cache, `qemu-${suite}`);
  const [root, programs, state] = [join(base, 'root'), join(base, 'bin'), join(base, 'apt')];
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
 * The HAProxy of a newer Debian, with its libraries. A reload executes the program again, so their paths are written into it.
 * @param {string} cache
 * @param {string} suite
 * @param {Say} say
 * @returns {string | undefined} A directory with the program, for the front of PATH.
 */
export function newerHaproxy(cache, suite, say = console.log) {
  const base = resolve(cache, `haproxy-${suite}`);
  const [root, programs, state] = [join(base, 'root'), join(base, 'bin'), join(base, 'apt')];
  if (existsSync(join(programs, 'haproxy'))) return programs;
  say(`Fetching HAProxy from ${suite} (unpacked beside the tests, not installed)`);
  const place = { root, state, withDependencies: true };
  if (process.arch !== 'x64' || !unpack(['haproxy', 'patchelf'], { ...place, suites: [suite] }, say)) return undefined;
  rmSync(state, { recursive: true });
  const unpacked = join(root, 'usr/sbin/haproxy');
  bindToLibraries(root, unpacked);
  mkdirSync(programs, { recursive: true });
  renameSync(unpacked, join(programs, 'haproxy'));
  return programs;
}

/** Makes a program load the libraries below `root`, which also has patchelf. @param {string} root @param {string} program */
function bindToLibraries(root, program) {
  const lib = join(root, 'usr/lib/x86_64-linux-gnu');
  const loader = join(lib, 'ld-linux-x86-64.so.2');
  /** @param {string[]} change */
  const patch = (...change) => execFileSync(loader, ['--library-path', lib, join(root, 'usr/bin/patchelf'), ...change, program]);
  // Unlike RUNPATH, RPATH also holds for the libraries that libraries load. In any other order, patchelf 0.18 breaks the program.
  patch('--force-rpath', '--set-rpath', lib);
  patch('--set-interpreter', loader);
}

/**
 * Unpacks nginx and Apache, the backends in the tests of routes.
 * @param {string} cache
 * @param {Say} say
 * @returns {string | undefined} The directory that they are in.
 */
export function webServers(cache, say = console.log) {
  const root = resolve(cache, 'web-servers');
  if (['usr/sbin/nginx', 'usr/sbin/apache2'].every((path) => existsSync(join(root, path)))) return root;
  say('Fetching nginx and Apache from bookworm (unpacked beside the tests, not installed)');
  const packages = ['nginx', 'apache2-bin', 'libapr1', 'libaprutil1'];
  return isRoot() && unpack(packages, { root, state: join(cache, 'web-servers-apt'), suites: ['bookworm'] }, say) ? root : undefined;
}

/**
 * Unpacks packages of other suites below `root`, preferring the first suite. apt keeps its lists and downloads in `state`, so the host's
 * own stay unchanged.
 * @param {readonly string[]} packages
 * @param {{ root: string, state: string, suites: [string, ...string[]], architecture?: string, withDependencies?: boolean }} place
 * @param {Say} say
 * @returns {boolean} Whether all packages were downloaded.
 */
export function unpack(packages, { root, state, suites, architecture, withDependencies = false }, say) {
  mkdirSync(join(state, 'lists/partial'), { recursive: true });
  mkdirSync(join(state, 'debs/partial'), { recursive: true });
  const keyring = debianKeyring(state);
  if (keyring === undefined) {
    say(`Could not download ${packages.join(', ')}: install ${KEYRING_PACKAGE}, which is needed to check Debian's signature`);
    return false;
  }
  // The option `signed-by` would refuse a path with a space.
  mkdirSync(join(state, 'keys'), { recursive: true });
  copyFileSync(keyring, join(state, 'keys/debian.gpg'));
  writeFileSync(join(state, 'sources.list'), suites.map((suite) => `deb ${debianMirror()} ${suite} main\n`).join(''));
  writeFileSync(join(state, 'status'), '');
  const settings = {
    'Dir::Etc::sourcelist': join(state, 'sources.list'),
    'Dir::Etc::sourceparts': '-',
    'Dir::Etc::trusted': join(state, 'no-keys.gpg'),
    'Dir::Etc::trustedparts': join(state, 'keys'),
    'Dir::State::lists': join(state, 'lists'),
    'APT::Sandbox::User': 'root',
    // Whatever the host allows for its own sources.
    'Acquire::AllowInsecureRepositories': 'false',
    'APT::Get::AllowUnauthenticated': 'false',
    'Acquire::Languages': 'none',
    ...(architecture === undefined ? {} : { 'APT::Architecture': architecture, 'APT::Architectures': architecture }),
    // Where nothing counts as installed, apt fetches every dependency, libc included.
    ...(withDependencies
      ? { 'Dir::State::status': join(state, 'status'), 'Dir::Cache': state, 'Dir::Cache::archives': join(state, 'debs') }
      : {}),
  };
  const options = Object.entries(settings).flatMap(([key, value]) => ['-o', `${key}=${value}`]);
  /** @param {readonly string[]} args */
  const get = (args) => spawnSync('apt-get', [...options, '-q', ...args], { cwd: join(state, 'debs'), encoding: 'utf8' });
  const update = get(['update']);
  const action = withDependencies ? ['install', '--download-only', '--no-install-recommends', '-y'] : ['download'];
  const result = get([...action, '-t', suites[0], ...packages]);
  if (result.status !== 0) {
    // After a failed update, apt only says that it does not know the suite.
    const cause = /^(E:|W: Failed).*/m.exec(update.stderr)?.[0] ?? result.stderr.trim().split('\n').at(-1);
    say(`Could not download ${packages.join(', ')}: ${cause}`);
    rmSync(root, { recursive: true, force: true });
    return false;
  }
  mkdirSync(root, { recursive: true });
  /** @param {string} name */
  const isWanted = (name) => name.endsWith('.deb') && (withDependencies || packages.includes(name.replace(/_.*/, '')));
  for (const deb of readdirSync(join(state, 'debs')).filter(isWanted)) {
    checkDebianPin(join(state, 'debs', deb), suites[0], say);
    spawnSync('dpkg-deb', ['-x', join(state, 'debs', deb), root]);
  }
  return true;
}

const KEYRING_PACKAGE = 'debian-archive-keyring';

/**
 * The file with Debian's signing keys. Ubuntu does not install it, but has it in a package, which its own keys sign.
 * @param {string} state
 */
function debianKeyring(state) {
  const path = `/usr/share/keyrings/${KEYRING_PACKAGE}.gpg`;
  if (existsSync(path)) return path;
  const directory = join(state, 'keyring');
  mkdirSync(directory, { recursive: true });
  spawnSync('apt-get', ['-o', 'APT::Sandbox::User=root', '-q', 'download', KEYRING_PACKAGE], { cwd: directory });
  for (const deb of listFiles(directory).filter((file) => file.endsWith('.deb'))) spawnSync('dpkg-deb', ['-x', deb, directory]);
  return existsSync(join(directory, path)) ? join(directory, path) : undefined;
}

/** @param {string} root */
function libraryPath(root) {
  const base = join(root, 'usr/lib');
  return existsSync(base)
    ? readdirSync(base)
        .filter((name) => name.includes('-linux-'))
        .map((name) => join(base, name))
        .join(':')
    : '';
}

/** The host's own mirror, which may be the only one that it can reach. */
function debianMirror() {
  for (const file of ['/etc/apt/sources.list', ...listFiles('/etc/apt/sources.list.d')]) {
    if (!existsSync(file)) continue;
    const match = /(?:^URIs:\s*|^deb\s+(?:\[[^\]]*\]\s+)?)(\S+\/debian)\/?(?:\s|$)/m.exec(readFileSync(file, 'utf8'));
    if (match?.[1] !== undefined) return match[1];
  }
  return 'http://deb.debian.org/debian';
}

/** @param {string} folder */
const listFiles = (folder) => (existsSync(folder) ? readdirSync(folder).map((name) => join(folder, name)) : []);
