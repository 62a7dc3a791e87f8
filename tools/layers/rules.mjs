/** Who may import whom. Everyone reads this one table; `npm run layers` enforces it. */
const may = {
  'libs/base': [],
  'libs/api': ['libs/base'],
  'libs/scheduler': ['libs/base', 'libs/api'],
  'libs/client': ['libs/base', 'libs/api'],
  'libs/drivers': ['libs/base', 'libs/api'],
  'libs/cluster/src/raft': ['libs/base'],
  'libs/cluster': ['libs/base', 'proto/generated'],
  'libs/db': ['libs/base', 'libs/api', 'libs/cluster/src/ports'],
  'apps/incus': ['libs/base', 'libs/api', 'libs/client'],
  'apps/console': ['libs/base', 'libs/api', 'libs/client'],
  'apps/incusd': ['libs', 'proto/generated'],
  'apps/lxd-to-incus': ['libs', 'apps/incusd'],
  'test/conformance': ['libs/base', 'libs/api', 'libs/client', 'test/fixtures'],
};
/**
 * The subdirectories of each listed directory, from the lowest to the highest: each may import those before it. A new one needs a place here.
 * Files that lie directly in such a directory are its contracts or put its parts together, and have no place in the order.
 */
const orders = {
  'apps/console/src': 'text api tray ui editor charts pages shell styles',
  'apps/console/src/pages':
    'login objects backups replication protection ingress stacks instances storage networks images profiles projects cluster access activity settings setup overview',
  'apps/incus/src': 'output config cli input completion ssh commands program quick',
  'apps/incusd/src': 'core networks storage instances projects server identity cluster protection ingress stacks tasks monitoring daemon',
  'apps/incusd/src/tasks': 'core pools members',
  'apps/incusd/src/ingress': 'core certificates proxy routes',
  'apps/incusd/src/core': 'config access member http events operations warnings changes workflows files web-pages',
  'apps/incusd/src/protection': 'backups replication healing floating status setup',
  'apps/incusd/src/monitoring': 'health notifications support metrics usage-history',
  'apps/incusd/src/core/access': 'openfga scriptlet',
  'apps/incusd/src/stacks/apply': 'core kinds run updates',
  'apps/incusd/src/protection/backups': 'core jobs restoring server making upkeep',
  'apps/incusd/src/storage/buckets': 'protocol objects core s3 exports',
  'apps/incusd/src/monitoring/health': 'facts checks',
  'apps/incusd/src/monitoring/notifications': 'channels',
  'apps/incusd/src/cluster': 'log members groups join peers recovery upgrade acme evacuation reboots',
  'apps/incusd/src/identity': 'certificates groups oidc openfga tokens browser sharing audit',
  'apps/incusd/src/instances': `drivers images core oci id-maps devices admission spec placement guest health-checks ends listing ports lifecycle
    update create logs rebuild exports imports snapshots in-place migration startup recover access console exec files metadata nbd disk-views nvram
    forks debug egress publish lifetime runs guest-api`,
  'apps/incusd/src/instances/devices': 'host disk nic proxy tpm',
  'apps/incusd/src/networks': `core state rules watches integrations mesh listeners reconcile ovn address-sets acls forwards load-balancers peers
    nics leases dns zones bgp listing lifecycle`,
  'apps/incusd/src/protection/replication': 'core sending holding receiving moving',
  'apps/incusd/src/storage': `core snapshots migration exports pools custom-volumes daemon-storage volume-files volume-snapshots
    volume-exports volume-copies volume-migration volume-listing dependents instance-volumes buckets`,
  'apps/lxd-to-incus/src': 'database host files checks ovn cluster',
  'apps/incusd/src/instances/migration': 'ends live memory refresh server copy move',
  'libs/api/src': 'values filter host access images ingress instances networks devices projects storage cluster server',
  'libs/client/src': 'runs resources web simplestreams compose',
  'libs/cluster/src': 'ports raft runtime etcd memory',
  'libs/db/src': 'entities sqlite migrations local store repositories export takeover transfer',
  'libs/drivers/src': 'host disk documents acme haproxy restic sftp ovsdb network image storage instance',
  'libs/drivers/src/host': 'lanes files programs usage network resources sockets disks kernel helpers checks devices',
  'libs/drivers/src/image': 'archive disks template packing parsers foreign guests oci backup',
  'libs/drivers/src/instance': 'spec capabilities transit uefi lease nics proxies lxc qemu fake',
  'libs/drivers/src/instance/qemu':
    'monitor options firmware host hardware agent devices block command-line nbd process hotplug migration lifecycle',
  'libs/drivers/src/network': 'links addresses config firewall egress other-firewalls floating bridge mesh parent ovn fake',
  'libs/drivers/src/storage':
    'transport contract config programs layout trees block tree-driver dir btrfs zfs lvm lvmcluster ceph cephfs cephobject rbd fake',
  'libs/scheduler/src': 'starlark',
};
/** @param {[directory: string, order: string]} entry */
function orderRules([directory, order]) {
  const names = order.split(/\s+/);
  const paths = names.map((name) => `^${directory}/${name}/`);
  // Within a feature of the daemon, controllers and modules are on top of everything: only modules import them.
  const exempt = directory.startsWith('apps/incusd/src/') ? '[.](test|controller|module)[.]ts$' : '[.]test[.]ts$';
  return [
    ...names.slice(0, -1).map((name, index) => ({
      name: `${directory}/${name} imports only directories below it`,
      from: { path: paths[index], pathNot: exempt },
      to: { path: paths.slice(index + 1) },
    })),
    {
      name: `each directory in ${directory} has a place`,
      from: { path: `^${directory}/[^/]+/`, pathNot: paths },
      to: {},
    },
  ];
}
const npmOnlyIn = {
  typeorm: '^libs/db/',
  'better-sqlite3': '^libs/db/',
  '@nestjs': '^apps/incusd/',
  commander: '^apps/(incus|incusd)/',
  ssh2: '^apps/incus/src/ssh/',
  // Development dependencies. Tests use `yaml` as a second implementation to compare with.
  'node-pty': '^test/',
  yaml: '[.]test[.]ts$',
};
/** These work on `/proc`, `/sys` and the daemon's own records. See `host/lanes/blocking.ts`. */
const MAY_BLOCK = [
  '^apps/incusd/src/core/(access|config|member|operations/history)/',
  '^apps/incusd/src/(cluster(?!/evacuation|/reboots)|daemon/cluster-log|identity|monitoring/notifications|networks|protection/floating)/',
  '^apps/incusd/src/(daemon/activation|main|server/database-patch|storage/buckets/s3/s3-process)[.]ts$',
  '^apps/incusd/src/instances/(id-maps/id-maps|imports/nic-targets|update/device-monitor)[.]ts$',
  '^libs/drivers/src/(documents|network|ovsdb|host/(checks|files|helpers|kernel|network|programs|sockets|usage))/',
  '^libs/drivers/src/instance/(fake/|lease/|lent-input|lxc/init-exits|nics/|proxies/|qemu/host/|run-record)',
  '^libs/drivers/src/instance/lxc/(confinement-record|container-helpers|delegated-datasets|lxc-guests|lxc-host|own-lxcfs|shared-network|socket-handover)',
  '^libs/drivers/src/instance/qemu/.*/(shared-directories|tap-devices|firmware-builds|hotplug|launch|change-handover|snapshot-server)[.]ts$',
];
const inTree = '^(apps|libs|proto|test|tools)/';
/** @type {import('./violations.mjs').Rule[]} */
export const RULES = [
  ...Object.entries(may).map(([from, to]) => ({
    name: `layer ${from}`,
    from: { path: `^${from}/`, pathNot: '[.]test[.]ts$' },
    to: { path: inTree, pathNot: [from, ...to].map((p) => `^${p}/`) },
  })),
  ...Object.entries(npmOnlyIn).map(([name, where]) => ({
    name: `${name} stays in ${where}`,
    from: { path: inTree, pathNot: [where, '^test/', '^tools/'] },
    to: { path: `^npm:${name}(/|$)` },
  })),
  {
    name: 'base, api and the console import nothing from Node',
    from: { path: '^(libs/(base|api|scheduler|cluster/src/raft|client/src/compose)|apps/console)/', pathNot: '[.]test[.]ts$' },
    to: { path: '^node:' },
  },
  {
    name: 'only the host directory starts processes',
    from: { path: inTree, pathNot: ['^libs/drivers/src/host/', '^apps/incus/', '^test/', '^tools/', '[.]test[.]ts$'] },
    to: { path: '^node:child_process$' },
  },
  {
    name: 'only the lanes import node:fs',
    // The first three run before or outside the daemon, and libc.ts only closes sockets.
    from: {
      path: '^(apps/incusd|libs/drivers)/',
      pathNot: [
        '/src/(launcher|image/parsers/main|protection/healing/deputy/main|host/libc)[.]ts$',
        // The lanes, and a process of its own that touches no pool.
        '^libs/drivers/src/(host/lanes|network/egress/resolver)/',
        '[.]test[.]ts$',
      ],
    },
    to: { path: '^node:fs(/|$)' },
  },
  {
    name: "code that handles pools, logs or users' paths makes no synchronous file calls",
    from: { path: inTree, pathNot: [...MAY_BLOCK, '[.]test[.]ts$'] },
    to: { path: '^libs/drivers/src/host/lanes/blocking[.]ts$' },
  },
  ...Object.entries(orders).flatMap(orderRules),
  {
    name: 'features do not import what puts the daemon together',
    from: { path: '^apps/incusd/src/[^/]+/', pathNot: '[.]test[.]ts$' },
    to: { path: '^apps/incusd/src/main[.]ts$' },
  },
  {
    name: 'controllers are known to their module only, and to those that extend them',
    from: { path: '^apps/incusd/', pathNot: '[.](module|controller|test)[.]ts$' },
    to: { path: '[.]controller[.]ts$' },
  },
  {
    name: 'services do not know the edge',
    from: { path: '[.](service|operation|reconciler)[.]ts$' },
    to: { path: '[.](controller|rpc|module)[.]ts$' },
  },
  {
    name: 'what runs as a program of its own does not need jest, which is there only for tests',
    from: { path: '^test/(harness|bench|simulation)/', pathNot: '([.]test|/holds)[.]ts$' },
    to: { path: '^npm:@?jest' },
    isTransitive: true,
  },
  // The examples and the released scripts use the library by the name of its package, which their tests install.
  {
    name: 'no unresolved imports',
    from: { pathNot: '^(libs/client/examples|test/released-scripts/scripts)/' },
    to: { path: '^unresolved:' },
  },
];
