/**
 * Every suite of the project. `npm run check` fails for a test file that none of them runs. A suite starts when what it needs has ended;
 * of the suites that could start, the first one does.
 */
import { availableParallelism } from 'node:os';
import { DIRECTORIES } from '../../jest.config.mjs';
import { newerHaproxy, newerQemu } from '../debian.mjs';
import { cache, NEWER_QEMU, OWN_NETWORK } from './place.mjs';

/** `npm run check`, `npm test`, `.ci/run` and `npm run test:all`. Each tier includes those before it. */
export const TIERS = /** @type {const} */ (['check', 'test', 'ci', 'all']);

/**
 * Files are named by the start of their path.
 * @typedef {(typeof TIERS)[number]} Tier
 * @typedef {object} Suite
 * @property {string} name `--only a` also selects `a/b`.
 * @property {Tier} tier The first tier that runs it.
 * @property {string[]} needs Preparations, or checks that must end first.
 * @property {string[]} [wants] Preparations that it can do without, but waits for from the tier `ci` on.
 * @property {string[]} [tests] Its test files, except those of an earlier suite.
 * @property {boolean} [isVariant] It runs files of other suites under different conditions.
 * @property {string[]} [command] Runs instead of jest.
 * @property {string[]} [sources] With `--changed` it runs only if one of these or of its tests has changed. Default: any file.
 * @property {boolean} [usesHost] It depends on the host's timing, so a failed file is repeated once. Other files are repeated only if Node crashed or hung.
 * @property {boolean} [needsRoot]
 * @property {'one' | 'all'} [cores] It keeps so many cores busy, so it runs after the suites that share them.
 * @property {boolean} [fillsWaits] One thread that only computes. It runs beside the suites that take all cores, if there are any.
 * @property {boolean} [sharesProcesses] Its test files share a few processes instead of getting one each.
 * @property {() => string | undefined} [path] A directory to put at the front of PATH.
 * @property {Record<string, string>} [environment] Variables for its tests.
 */

/** @type {(directory: string) => (names: string) => string[]} */
const below = (directory) => (names) => names.split(' ').map((name) => `${directory}/${name}`);
const daemon = below('apps/incusd/src');
const drivers = below('libs/drivers/src');
const system = below('test/system');
const release = below('test/release');

/** Every suite with `sources` also depends on these. */
export const COMMON_SOURCES = [
  ...'package-lock.json tsconfig.base.json jest.config.mjs libs/base/ test/fixtures/ test/harness/ test/simulation/seeded.'.split(' '),
  ...['apps/incusd', 'libs/drivers'].flatMap((part) => below(part)('package.json tsconfig.json')),
  ...drivers('host/'),
  ...daemon('main. launcher. core/ daemon/ projects/ server/'),
];
/** Only the suites of CI, which run after any change, depend on these. `npm run check` fails for a source that no list here names. */
export const CI_ONLY_SOURCES = [
  ...'.ci/ .github/ .gitignore .oxlintrc.json biome.json nest-cli.json tsconfig.json tsconfig.test.json'.split(' '),
  ...'CHANGELOG.md CONTRIBUTING.md LICENSE SECURITY.md'.split(' '),
  ...below('test')('bench/ engines/ fuzz/ released-scripts/ simulation/ system/'),
];
const STORAGE = [...drivers('storage/ disk/ documents/ sftp/'), ...daemon('storage/')];
const INSTANCES = [...drivers('instance/ image/ documents/ sftp/'), 'libs/drivers/native/', ...daemon('instances/')];
const VMS = [...drivers('instance/qemu/ instance/uefi/ instance/spec/ disk/'), 'libs/drivers/native/', ...daemon('instances/')];
const NETWORKS = [...drivers('network/ ovsdb/'), ...daemon('networks/ instances/devices/ instances/ports/')];
const CLUSTER = ['libs/cluster/', 'libs/db/', 'libs/scheduler/', 'proto/', ...daemon('cluster/ protection/healing/')];
const FAILOVERS = ['libs/drivers/native/', ...drivers('instance/lease/'), ...daemon('protection/replication/')];
const BACKUPS = [...drivers('restic/'), ...daemon('protection/backups/'), ...STORAGE];
const CLIENTS = ['apps/incus/', 'libs/api/', 'libs/client/'];
const CONSOLE = ['apps/console/', 'libs/api/', 'libs/client/', ...daemon('identity/ monitoring/')];
const TAKEOVER = ['apps/lxd-to-incus/', 'libs/db/src/takeover/', 'libs/db/src/migrations/'];
const PACKAGES = ['bin/', 'deploy/', 'package.json', 'tools/'];

/** Unit tests outside the daemon that load it. */
const WITH_DAEMON = ['apps/lxd-to-incus/', 'libs/client/src/incus.', ...below('libs/db/src')('repositories/admission/ transfer/')];
const BASIC_VM_TESTS = [...system('virtual-machines. machine-'), ...release('machine-nvram-nbd.')];
const VM_TESTS = [...BASIC_VM_TESTS, ...release('disk-views. machine-life. machine-moves. vm-arm64. vm-hardware. vm-saved-state.')];
/** Not those that damage the embedded log, or that need a majority of members. */
const ETCD_TESTS = [
  ...system('cluster-forming. cluster-healing-lxc. cluster-identity. cluster-members. cluster-openfga. cluster-trust.'),
  ...release('cluster-healing. cluster-moves. cluster-objects. cluster-rejoin. cluster-tour.'),
];

/** The tests of the console then also check the dark theme and the contrast. */
const WITH_SCREENSHOTS = { INCUS_TEST_SCREENSHOTS: '.build/screenshots' };

const BUILT = ['npm packages', 'container packages', 'build'];
const HOST = [...BUILT, 'types', 'restic', 'container image', 'VM image'];
const FOR_RELEASE = [
  'Debian VM image',
  'Docker image',
  'git and npm image',
  'Ansible',
  'S3 server',
  'backup servers',
  'stock daemon 7.0',
  'newer lego',
  'CRIU',
];

/** @type {(...args: string[]) => string[]} */
const script = (...args) => ['npm', 'run', '--silent', ...args];
/** @type {(name: string, command: string[], ...needs: string[]) => Suite} */
const check = (name, command, ...needs) => ({ name, tier: 'check', command, needs: ['npm packages', ...needs] });
/** @type {(name: string, tests: string[]) => Suite} */
const unit = (name, tests) => ({
  name: `unit/${name}`,
  tier: 'check',
  tests,
  needs: [...BUILT, 'types', 'restic'],
  wants: ['stock programs'],
  sharesProcesses: true,
});
/** @type {(name: string, tests: string[], ...needs: string[]) => Suite} */
const onHost = (name, tests, ...needs) => ({ name, tier: 'ci', tests, needs: [...HOST, ...needs], needsRoot: true, usesHost: true });
/** @type {(name: string, tests: string[], sources: string[], ...needs: string[]) => Suite} */
const slow = (name, tests, sources, ...needs) => ({ ...onHost(name, tests, ...needs), tier: 'all', sources });
/** @type {(name: string, tests: string, ...sources: string[][]) => Suite} */
const forRelease = (name, tests, ...sources) => slow(`release/${name}`, release(tests), sources.flat(), ...FOR_RELEASE);
/** @type {typeof slow} */
const variant = (...args) => ({ ...slow(...args), isVariant: true });
/** @type {(name: string, command: string, tests: string[], sources: string[]) => Suite} */
const byScript = (name, command, tests, sources) => ({
  ...{ name, tier: 'all', tests, sources, needs: HOST, needsRoot: true, isVariant: true },
  command: [process.execPath, ...command.split(' ')],
});
/** In an emulated host with Debian's kernel. @type {(name: string, args: string, script: string, ...sources: string[][]) => Suite} */
const inGuest = (name, args, file, ...sources) => ({
  ...byScript(`guest/${name}`, `test/storage/run.mjs ${args}`, [`test/storage/${file}`], ['test/storage/', ...sources.flat()]),
  needs: [...HOST, 'emulated hosts'],
  cores: 'one',
});
/** The random operator, with the seed of the run. @type {(name: string, args: string) => Suite} */
const operator = (name, args) => ({
  ...{ name: `operator/${name}`, tier: 'all', needs: HOST, needsRoot: true, cores: 'one' },
  sources: ['test/operator/', 'test/simulation/linearizability.', ...INSTANCES, ...STORAGE, ...CLUSTER],
  command: [...OWN_NETWORK, ...script('test:operator', '--', ...args.split(' '))],
});
/** `npm test` as a stranger runs it, on a plain Debian. @type {(name: string, args: string) => Suite} */
const checkout = (name, args) => ({
  ...byScript(`checkout/${name}`, `test/checkout/run.mjs ${args}`, ['test/checkout/'], PACKAGES),
  cores: 'all',
});

/** @type {Suite[]} */
export const SUITES = [
  check('build', script('build'), 'container packages'),
  // The build brings node_modules in line with the lock file, so nothing else may use it before.
  check('types', script('types'), 'build'),
  // Each thread of the linter computes the types again, and the tests need the other cores.
  { ...check('lint', script('lint'), 'types'), environment: { GOMAXPROCS: String(Math.ceil(availableParallelism() / 2)) } },
  check('layers', script('layers'), 'build'),
  check('generated', script('gen', '--', '--check'), 'build'),
  check('lock file', [process.execPath, 'tools/build/complete-lock.mjs', '--check']),
  check('suite list', [process.execPath, 'tools/test/check-suites.mjs']),
  // Apart, because loading the daemon and warming it up costs each process half a minute.
  unit('daemon', ['apps/incusd/', ...WITH_DAEMON]),
  unit(
    'libraries',
    (DIRECTORIES['unit'] ?? []).map((directory) => `${directory}/`),
  ),

  // The tests from here on spend part of their time waiting. The simulations only compute, so they come last and fill the gaps.
  onHost('released-scripts', ['test/released-scripts/'], 'previous release'),
  {
    ...onHost('system/containers', system('quickstart. lxc-driver.')),
    tier: 'test',
    needs: [...BUILT, 'types', 'restic'],
    // AppArmor must not appear on the host while containers run.
    wants: ['test packages'],
  },
  { name: 'system/operator', tier: 'test', tests: system('operator.'), needs: [...BUILT, 'restic'], usesHost: true },
  onHost('installed', ['test/installed/'], 'Debian hosts', 'packaged Node', 'released packages'),
  {
    ...onHost('conformance', ['test/conformance/']),
    needs: [...BUILT, 'stock programs'],
    needsRoot: false,
    environment: { INCUS_STOCK_DAEMON_70: '' },
  },
  slow('confinement/resumed', release('confinement-resumed.'), [...INSTANCES, 'test/confinement/'], 'CRIU'),
  onHost('confinement', ['test/confinement/']),
  // Its clients keep the cores busy, and they time out if other tests starve the daemons.
  { ...onHost('system/upgrade', system('cluster-upgrade-previous.'), 'previous release'), cores: 'all' },
  { ...onHost('system', ['test/system/'], 'packaged Node', 'previous release', 'S3 server', 'CRIU'), environment: WITH_SCREENSHOTS },
  { name: 'simulation/machines', tier: 'test', tests: ['test/simulation/machines/machines.'], needs: BUILT, fillsWaits: true },
  { name: 'simulation', tier: 'test', tests: ['test/simulation/'], needs: BUILT },

  forRelease('acme', 'acme. acme-providers.', daemon('cluster/acme/ ingress/certificates/'), drivers('acme/')),
  forRelease(
    'applications',
    'application-containers. compose. docker-inside. docker-probe. health-checks.',
    INSTANCES,
    CLIENTS,
    daemon('stacks/apply/'),
    ['test/docker/'],
  ),
  slow(
    'release/availability',
    release('availability.'),
    [...CLUSTER, ...FAILOVERS, ...daemon('protection/floating/ ingress/proxy/'), 'test/bench/availability/'],
    'stack servers',
  ),
  forRelease('backups', 'all-servers-lost. backup- direct-backups. s3-server.', BACKUPS),
  forRelease('nothing-lost', 'nothing-lost.', BACKUPS, FAILOVERS, daemon('projects/stacks/ protection/setup/ stacks/')),
  forRelease('buckets', 'buckets cephobject', daemon('storage/buckets/ protection/backups/'), STORAGE),
  forRelease('ceph', 'ceph-', STORAGE, CLUSTER),
  forRelease('clients', 'ansible. cli-commands-70. cli-stock-objects. client-70.', CLIENTS),
  { ...slow('release/windows', release('windows-client.'), [...CLIENTS, 'tools/package/']), needs: [...BUILT, 'Windows client'] },
  forRelease(
    'cluster',
    'cluster-rejoin-lxc. cluster-runbooks. cluster-tour. cluster-usage. etcd- operators-day. placement. rebalance.',
    CLUSTER,
    daemon('instances/placement/ monitoring/'),
  ),
  slow(
    'release/members',
    [
      ...release('cluster-growth. cluster-healing. cluster-moves. cluster-objects. cluster-rejoin.'),
      ...release('cluster-quorum-loss. cluster-stale-reads. cluster-witness. daemons-harness. replica-keys.'),
    ],
    [...CLUSTER, ...FAILOVERS, ...INSTANCES, ...STORAGE, ...daemon('networks/')],
  ),
  slow('release/prometheus', release('prometheus.'), ['deploy/', ...daemon('monitoring/')]),
  { ...forRelease('console', 'console-', CONSOLE), environment: WITH_SCREENSHOTS },
  forRelease(
    'instances',
    'dependent-volumes. disk-devices. foreign-disks. instance-settings. interruptions. migration-stock.',
    INSTANCES,
    STORAGE,
  ),
  slow('release/container-memory', release('container-memory'), [...INSTANCES, ...CLUSTER, ...FAILOVERS], 'CRIU', 'stack servers'),
  slow('release/instance-faults', release('kill-nine. slow-start. stalled-routes. storage-drivers.'), [...INSTANCES, ...BACKUPS]),
  forRelease('imports', 'guest-import', INSTANCES, STORAGE, CLIENTS),
  forRelease('journeys', 'journey-', CONSOLE, CLIENTS, daemon('stacks/ protection/ tasks/')),
  slow('release/tasks', release('tasks.'), [...CLUSTER, ...STORAGE, ...daemon('tasks/ protection/replication/')]),
  forRelease('manual', 'manual.', ['README.md', 'docs/', 'test/manual/'], CLIENTS),
  forRelease(
    'networks',
    'bridge-projects. cluster-firewalls. host-repair. network-extensions. network-feature. other-firewalls. ovn-',
    NETWORKS,
  ),
  slow(
    'release/helpers',
    release('helpers. helper-faults. reachability.'),
    [...INSTANCES, ...NETWORKS, ...drivers('haproxy/'), ...daemon('ingress/proxy/ monitoring/ storage/buckets/s3/')],
    'previous release',
  ),
  {
    ...slow('release/upgrades', release('cluster-upgrade.'), CLUSTER),
    // As for system/upgrade: a starved daemon starts later than its clients wait.
    cores: 'all',
  },
  slow(
    'release/stack-data',
    release('relative-directories. stack-data. stack-postgres. stack-series.'),
    [...BACKUPS, ...CLIENTS, ...daemon('stacks/ protection/')],
    'stack servers',
  ),
  slow(
    'release/stacks',
    release('stacks. stack-applications.'),
    [...INSTANCES, ...NETWORKS, ...CLIENTS, ...daemon('stacks/apply/ stacks/')],
    'stack servers',
  ),
  slow('release/stack-members', release('stack-protection. stack-shared-pools. stack-workflows.'), [
    ...CLUSTER,
    ...CLIENTS,
    ...BACKUPS,
    ...daemon('instances/ stacks/ protection/'),
  ]),
  slow('release/stack-updates', release('apply. compose-corpus. compose-keys. stack-updates. stack-gates.'), [
    ...INSTANCES,
    ...NETWORKS,
    ...CLIENTS,
    ...daemon('stacks/'),
  ]),
  slow('release/reverse-proxy', release('reverse-proxy.'), [...CONSOLE, 'docs/access/reverse-proxy.md'], 'stack servers'),
  slow('release/route-backends', release('route-backends.'), drivers('haproxy/'), 'web servers'),
  forRelease('routes', 'route', drivers('haproxy/ acme/'), daemon('ingress/ cluster/acme/ protection/'), NETWORKS, [
    'test/bench/availability/',
  ]),
  forRelease('mesh', 'mesh-', NETWORKS, daemon('monitoring/health/')),
  forRelease('notifications', 'notifications.', daemon('monitoring/notifications/ monitoring/health/'), CLUSTER),
  forRelease(
    'replication',
    'replication stalled-member-healing.',
    daemon('protection/replication/ protection/healing/ cluster/reboots/ protection/status/ protection/setup/'),
    STORAGE,
  ),
  forRelease('sandboxes', 'sandbox-', INSTANCES, NETWORKS, CLIENTS),
  forRelease('takeover', 'takeover. takeover-cluster.', TAKEOVER),
  slow('release/vms', release('debian-machine. disk-views. live-migration. machine- vm-'), VMS, ...FOR_RELEASE, 'other QEMUs'),
  variant('conformance-live', ['test/conformance/'], ['libs/api/'], 'stock daemon 7.0'),
  slow('release/packages', release('debian-packages.'), PACKAGES, 'packaged Node'),
  slow('release/install', release('readme-install.'), ['README.md', 'test/installed/', ...PACKAGES], 'build hosts'),

  {
    ...variant('debian-13', ['test/installed/installed.'], PACKAGES, 'Debian 13 host', 'packaged Node', 'released packages'),
    environment: { INCUS_TEST_RELEASES: 'trixie' },
  },
  { ...variant('etcd', ETCD_TESTS, CLUSTER), environment: { INCUS_TEST_LOG: 'etcd' } },
  {
    ...variant(
      'haproxy-3',
      [...system('ingress- routes.'), ...release('route-backends. route-options.')],
      drivers('haproxy/'),
      'web servers',
      'HAProxy 3',
    ),
    path: () => newerHaproxy(cache, 'trixie'),
  },
  // On Debian 12 that is QEMU 7.2, here also for arm64 guests.
  variant('qemu-host', BASIC_VM_TESTS, VMS, 'other QEMUs'),
  ...Object.entries(NEWER_QEMU).map(([name, suite]) => ({
    ...variant(name, VM_TESTS, VMS, 'other QEMUs'),
    path: () => newerQemu(cache, suite),
  })),

  {
    ...slow(
      'real-host',
      ['test/real-host/'],
      [...PACKAGES, ...INSTANCES, ...NETWORKS, ...daemon('stacks/apply/ stacks/ monitoring/health/ ingress/proxy/'), 'test/confinement/'],
    ),
    needs: [...BUILT, 'types', 'real host', 'packaged Node', 'CRIU', 'released packages'],
    cores: 'one',
  },

  operator('fake', '--steps 1000'),
  operator('real', '--real --steps 300'),
  operator('upgraded', '--real --protected 1 --upgrades 1 --steps 60'),
  { ...operator('saved', '--real --saved 1 --steps 150'), needs: [...HOST, 'CRIU'] },

  checkout('shallow-clone', '--from shallow-clone'),
  checkout('without-root', '--from tarball --no-root'),
  checkout('debian-13', '--from tarball --release trixie'),

  ...['zfs', 'lvm', 'lvm-thick', 'lvmcluster', 'ceph', 'cephfs'].map((kind) => inGuest(kind, kind, 'driver-suite.ts', STORAGE)),
  inGuest('tour', '--tour', 'tour.sh', STORAGE),
  inGuest('tour-cephfs', '--tour cephfs', 'tour-cephfs.sh', STORAGE),
  { ...inGuest('two-hosts', '--two-hosts', 'two-hosts', STORAGE, CLUSTER), cores: 'all' },
  inGuest('failover', '--failover', 'failover.sh', STORAGE, CLUSTER, FAILOVERS),
  inGuest('zfs-peers', '--zfs-peers', 'zfs-peers.sh', STORAGE),
  inGuest('backups', '--backups', 'backups.sh', BACKUPS),
  inGuest('takeover-incus', '--takeover incus', 'takeover.sh', TAKEOVER, STORAGE),
  inGuest('takeover-lxd', '--takeover lxd', 'takeover.sh', TAKEOVER, STORAGE),
  inGuest('takeover-ceph', '--takeover incus ceph cephfs', 'takeover-ceph.sh', TAKEOVER, STORAGE),
  inGuest('takeover-lvmcluster', '--takeover incus lvmcluster', 'takeover-lvmcluster.sh', TAKEOVER, STORAGE),
  inGuest('networks', '--networks', 'networks.sh', NETWORKS),
  inGuest('apparmor', '--apparmor', 'apparmor.sh', INSTANCES),
  inGuest('docker', '--docker', 'docker.sh', INSTANCES),
  inGuest('helpers', '--helpers', 'helpers.sh', INSTANCES),
  inGuest('hardware', '--hardware', 'hardware.sh', INSTANCES),
  inGuest('watchdog', '--watchdog', 'watchdog.sh', ['libs/drivers/native/'], CLUSTER),
  inGuest('vsock', '--vsock', 'vsock.sh', VMS),
  inGuest('exchange', '--exchange', 'exchange.sh', VMS, STORAGE),
];
