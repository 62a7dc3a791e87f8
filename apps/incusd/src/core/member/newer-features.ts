import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { CARD_SELECTORS } from '@incus/api/devices/card-selectors.js';
import { DISK_BURST_OPTIONS } from '@incus/api/devices/disk-limits.js';
import { NIC_BURST_OPTIONS } from '@incus/api/devices/nic-queues.js';
import { isCpuTopology } from '@incus/api/values/cpu-topology.js';
import { quote } from '@incus/api/values/go-text.js';
import { FIRST_VM_HARDWARE, VM_HARDWARE_KEY } from '@incus/api/instances/vm-hardware.js';
import { STOCK_VOLATILE_KEYS } from '@incus/api/instances/instance-config-keys.js';
import { EGRESS_KEY, egressKindOf, parseEgressList } from '@incus/api/instances/egress-config.js';
import { OCI_NETWORK_RULES } from '@incus/api/instances/oci-network.js';
import { OCI_PROCESS_RULES } from '@incus/api/instances/oci-process.js';
import { EXIT_STATUS_KEY, RESTART_POLICY_KEY } from '@incus/api/instances/restart-policy.js';
import { PROXIES } from '@incus/api/projects/project-restrictions.js';
import { loggingTargets } from '@incus/api/server/logging-config.js';
import { DEFAULT_HOST, parseRoutes, ROUTES_KEY } from '@incus/api/ingress/route-config.js';
import type { CallName } from './internal-calls.js';
import { BACKUP_RULES, INSTANCE_BACKUP_RULES } from '@incus/api/values/backup-keys.js';
import { isCephfsDisk, isTmpfsDisk } from '@incus/api/devices/devices.js';
import { replicationIntervalMs } from '@incus/api/instances/replication-config.js';

/*
 * Everything that a member of an older release would ignore, refuse or misread, each with the schema version of the release that
 * brought it. `version-gate.ts` enforces these lists. An entry can go when `OLDEST_SERVED_SCHEMA` reaches its version.
 */

export interface Configured {
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
  /** Of an instance, when `config` is its own. */
  readonly type?: string | undefined;
}

/** Finds the uses of one setting, and names each for an error message. */
type Uses = (object: Configured) => readonly string[];

const key =
  (name: string): Uses =>
  ({ config }) =>
    config[name] ? [name] : [];

/** Also with an empty value. */
const keyName =
  (name: string): Uses =>
  ({ config }) =>
    name in config ? [name] : [];

const keysBelow =
  (prefix: string): Uses =>
  ({ config }) =>
    Object.keys(config).filter((name) => name.startsWith(prefix));

/** An empty value counts: a released version refuses the name of the option. */
const deviceOption =
  (type: string, option: string): Uses =>
  ({ devices }) =>
    Object.entries(devices).flatMap(([name, device]) =>
      device['type'] === type && device[option] !== undefined ? [`${option} of ${type} ${quote(name)}`] : [],
    );

/** Release 0.1.0 refuses tmpfs, and `initial.*` of a custom volume. */
const newerDisks: Uses = ({ devices }) =>
  Object.entries(devices).flatMap(([name, disk]) => {
    if (isTmpfsDisk(disk)) return [`a tmpfs source for disk ${quote(name)}`];
    const isVolume = disk['type'] === 'disk' && Boolean(disk['pool']) && Boolean(disk['source']);
    return Object.keys(disk).flatMap((option) => (isVolume && option.startsWith('initial.') ? [`${option} of disk ${quote(name)}`] : []));
  });

const automaticShift: Uses = ({ devices }) =>
  Object.entries(devices).flatMap(([name, disk]) => (disk['shift'] === 'auto' ? [`shift of disk ${quote(name)} to auto`] : []));

const emulatedBuses: Uses = ({ devices }) =>
  Object.entries(devices).flatMap(([name, { 'io.bus': bus }]) =>
    bus === 'sata' || bus === 'e1000e' ? [`io.bus of device ${quote(name)} to ${bus}`] : [],
  );

const cephfsDisks: Uses = ({ devices }) =>
  Object.entries(devices).flatMap(([name, disk]) => (isCephfsDisk(disk) ? [`a CephFS source for disk ${quote(name)}`] : []));

/** The other kinds of NICs had these options before. */
const staticAddressing: Uses = ({ devices }) =>
  Object.entries(devices).flatMap(([name, device]) => {
    if (device['type'] !== 'nic' || ['routed', 'ipvlan'].includes(device['nictype'] ?? '')) return [];
    const families = ['ipv4', 'ipv6'].filter((family) => device[`${family}.address`]?.includes('/') || `${family}.gateway` in device);
    return families.map((family) => `a CIDR address or ${family}.gateway of NIC ${quote(name)}`);
  });

const cpuTopology: Uses = ({ config }) => (isCpuTopology(config['limits.cpu']) ? ['a CPU topology in limits.cpu'] : []);

const refreshEvacuation: Uses = ({ config }) =>
  config['cluster.evacuate'] === 'refresh-migrate' ? ['cluster.evacuate to refresh-migrate'] : [];

const shortReplicationInterval: Uses = ({ config }) =>
  replicationIntervalMs(config) < 5_000 ? ['replication.interval to less than 5s'] : [];

const lastStateAutostart: Uses = ({ config }) => (config['boot.autostart'] === 'last-state' ? ['boot.autostart to last-state'] : []);

const linkLocalBridge: Uses = ({ config }) =>
  /^fe[89ab][\da-f]:/i.test(config['ipv6.address'] ?? '') ? ['ipv6.address to a link-local address'] : [];

const sundayAsSeven: Uses = ({ config }) =>
  Object.entries(config).flatMap(([name, value]) =>
    /^(volume\.)?(snapshots|backups(\.drill)?)\.schedule$/.test(name) &&
    value.split(', ').some((one) => /(^|[,-])0*7/.test(one.split(' ')[4] ?? ''))
      ? [`the weekday 7 in ${name}`]
      : [],
  );

const stockVolatile: Uses = ({ config }) =>
  Object.keys(config).filter(
    (name) => STOCK_VOLATILE_KEYS.includes(name) || /^volatile\..+\.(io\.bus|last_state\.vf\.trusted)$/.test(name),
  );

const serverWildcards: Uses = ({ config }) =>
  config['restricted.images.servers']?.includes('*.') ? ['a wildcard in restricted.images.servers'] : [];

const openVSwitchBridge: Uses = ({ config }) => (config['bridge.driver'] === 'openvswitch' ? ['bridge.driver to openvswitch'] : []);

const bgpPeerInterface: Uses = ({ config }) => Object.keys(config).filter((name) => /^bgp\.peers\.[^.]+\.interface$/.test(name));
/** Release 0.1.0 would neither answer a challenge nor, as the leader, renew the certificate. */
const acmeOrders: Uses = ({ config }) => (config['acme.agree_tos'] === 'true' ? ['acme.agree_tos'] : []);

const oidcRoute: Uses = ({ config }) =>
  ['openfga', 'scriptlet']
    .filter((route) => config['authorization.client.oidc'] === route)
    .map((route) => `authorization.client.oidc to ${route}`);

const vmNesting: Uses = ({ config, type }) =>
  type === 'virtual-machine' && config['security.nesting'] ? ['security.nesting of a VM'] : [];

const pciePorts: Uses = ({ config }) => Object.keys(config).filter((name) => /^volatile\..*(?<!\.last_state\.usb)\.bus$/.test(name));

/** Release 0.1.0 accepts the key, and gives every VM its own layout. */
const foreignVmHardware: Uses = ({ config }) => {
  const value = config[VM_HARDWARE_KEY];
  return value && value !== FIRST_VM_HARDWARE ? [`${VM_HARDWARE_KEY} to ${quote(value)}`] : [];
};

/** Release 0.1.0 sends plain UDP to every address that does not begin with `tcp://`, and logs as `daemon` instead of these facilities. */
const syslogValues: Uses = ({ config }) =>
  [...loggingTargets(config)].flatMap(([name, { type, address, facility }]) => {
    if (type !== 'syslog') return [];
    const scheme = address.startsWith('tcp://') ? undefined : /^(tcp|tls)[46]?:\/\//i.exec(address)?.[0];
    const newer = [scheme, /^\s*(local\d|security)\s*$/i.exec(facility)?.[1]];
    return newer.flatMap((value) => (value === undefined ? [] : [`${quote(value)} for logging target ${quote(name)}`]));
  });

const defaultRoute: Uses = ({ config }) =>
  parseRoutes(config[ROUTES_KEY]).some(({ host }) => host === DEFAULT_HOST) ? [`the route "${DEFAULT_HOST}"`] : [];

/** Release 0.4.0 ignores these entries, and refuses every change of an object that has one. */
const egressBeyondNames: Uses = ({ config }) =>
  [EGRESS_KEY, 'egress.internal_names']
    .filter((name) => parseEgressList(config[name]).some((rule) => egressKindOf(rule.name) !== 'name'))
    .map((name) => `an address or an instance in ${name}`);

const onlyPorts: Uses = ({ config }) => (config[PROXIES] === 'ports' ? [`${PROXIES} to ports`] : []);

/** Keys, values and device options. Cluster members are not checked against them. */
export const NEWER_SETTINGS: readonly (readonly [uses: Uses, schema: number])[] = [
  // With it, members also send and need the forwarded headers for the caller's certificate and claims.
  [key('authorization.scriptlet'), 19],
  ...Object.keys(BACKUP_RULES).map((name) => [key(name), 21] as const),
  ...Object.keys(INSTANCE_BACKUP_RULES).map((name) => [key(name), name === 'backups.images' ? 25 : 24] as const),
  [keysBelow('volume.backups.'), 21],
  [key('restricted.backups.repositories'), 21],
  [key('cluster.upgrade_finalize'), 19],
  [key('instances.disk.later_mounts'), 26],
  [key('audit.max_records'), 26],
  [key('apply.down_deletes_files'), 26],
  [key('apply.keep_init'), 26],
  [key('cluster.healing_stalled_pools'), 26],
  [key('apply.keep_roots'), 26],
  [key('instances.disk.any_options'), 26],
  [key('apply.rewind_all'), 26],
  [key('apply.separate_services'), 26],
  [key('apply.share_routes'), 26],
  [key('health.basic_status'), 26],
  [key('instances.import.force'), 26],
  [key('instances.keep_host_paths'), 26],
  [key('notifications.always_resolved'), 26],
  [keysBelow(`${ROUTES_KEY}.`), 26],
  [defaultRoute, 26],
  [onlyPorts, 26],
  [egressBeyondNames, 26],
  ...['private_visitors', 'proxy_protocol', 'public_', 'trusted_proxies'].map((name) => [keysBelow(`ingress.${name}`), 26] as const),
  [keysBelow('apply.'), 25],
  [keysBelow('egress.'), 25],
  [keysBelow('ingress.'), 25],
  [key('volatile.ingress.refresh'), 25],
  [key('cluster.cold_start_wait'), 25],
  [key('cluster.watchdog_device'), 24],
  [key('core.https_floating_address'), 24],
  [key('network.manage_firewalls'), 25],
  [key('limits.database'), 24],
  [key('limits.ports'), 25],
  [keyName('run.ready'), 25],
  [keysBelow('lifetime.'), 25],
  [keysBelow('volatile.lifetime.'), 25],
  [key('limits.routes'), 25],
  [key('restricted.ingress.domains'), 25],
  [key('limits.snapshots'), 24],
  [keysBelow('restricted.networks.mesh.'), 24],
  [key('core.login_expiry'), 20],
  [key('core.login_idle_expiry'), 26],
  [key('images.catalog_server'), 20],
  [key('operations.retention'), 19],
  [key('oidc.accept_id_tokens'), 19],
  [keysBelow('placement.'), 22],
  [key('core.shutdown_action'), 22],
  [key('core.storage_buckets_address'), 23],
  [keysBelow('oci.'), 22],
  [key('volatile.container.oci'), 22],
  [key('volatile.oci.image_config'), 22],
  [staticAddressing, 22],
  [keysBelow('acme.eab.'), 22],
  [acmeOrders, 22],
  ...['default', 'tls', 'tls-restricted', 'unix'].map((kind) => [key(`authorization.client.${kind}`), 22] as const),
  [oidcRoute, 22],
  [keysBelow('authorization.openfga.'), 22],
  [key('security.tags'), 22],
  [key('raw.apparmor'), 19],
  [key('restricted.images.servers'), 19],
  [serverWildcards, 24],
  [lastStateAutostart, 24],
  [linkLocalBridge, 24],
  [sundayAsSeven, 24],
  [stockVolatile, 24],
  [keysBelow('security.bpffs.'), 22],
  [key('restricted.storage-pools.access'), 19],
  [key('restricted.virtual-machines.nesting'), 19],
  [key('snapshots.expiry.manual'), 21],
  [key('volume.snapshots.expiry.manual'), 21],
  [keysBelow('instances.vm.cpu.'), 19],
  [keysBelow('healthcheck.'), 22],
  [keysBelow('replication.'), 21],
  [key('replication.max_age'), 24],
  [shortReplicationInterval, 25],
  [refreshEvacuation, 21],
  [cpuTopology, 19],
  [key('security.protection.start'), 22],
  [key('limits.memory.oom_priority'), 22],
  [keysBelow('systemd.'), 22],
  [keysBelow('initial.nvram'), 22],
  [keysBelow('initial.secureboot.'), 22],
  [keysBelow('instances.tpm.'), 22],
  [key('instances.lxcfs.per_instance'), 22],
  [keysBelow('nvidia.'), 22],
  [deviceOption('pci', 'firmware'), 22],
  [deviceOption('unix-hotplug', 'pci'), 22],
  [vmNesting, 19],
  [openVSwitchBridge, 22],
  [bgpPeerInterface, 22],
  ...['bgp.ipv4.instances', 'bgp.ipv6.instances', 'dns.contact', 'dns.include_hosts'].map((name) => [keysBelow(name), 22] as const),
  ...DISK_BURST_OPTIONS.map((option) => [deviceOption('disk', option), 22] as const),
  ...[...NIC_BURST_OPTIONS, ...CARD_SELECTORS].map((option) => [deviceOption('nic', option), 22] as const),
  ...['queue.discipline', 'queue.discipline.attach'].map((option) => [deviceOption('nic', option), 22] as const),
  ...['node_guid', 'port_guid'].map((option) => [deviceOption('infiniband', option), 22] as const),
  [pciePorts, 19],
  [foreignVmHardware, 19],
  [syslogValues, 19],
  [deviceOption('disk', 'attached'), 19],
  [deviceOption('disk', 'wwn'), 19],
  [deviceOption('disk', 'ceph.cluster_name'), 24],
  [deviceOption('disk', 'ceph.user_name'), 24],
  [deviceOption('proxy', 'connect.nic'), 22],
  [deviceOption('proxy', 'connect.source'), 24],
  [deviceOption('nic', 'dns.aliases'), 24],
  ...Object.keys(OCI_NETWORK_RULES).map((name) => [keyName(name), 24] as const),
  [newerDisks, 22],
  [cephfsDisks, 23],
  [automaticShift, 24],
  [emulatedBuses, 24],
  [deviceOption('nic', 'io.name'), 25],
  [deviceOption('disk', 'source.create'), 24],
  [deviceOption('disk', 'source.backup'), 25],
  ...[...Object.keys(OCI_PROCESS_RULES), RESTART_POLICY_KEY, EXIT_STATUS_KEY].map((name) => [key(name), 24] as const),
  ...['oci.dns.names', 'oci.init', 'oci.stdin', 'oci.tty'].map((name) => [keyName(name), 25] as const),
  [deviceOption('disk', 'dependent'), 22],
  [key('btrfs.create_options'), 22],
  ...['block.create_options', 'btrfs.compression'].flatMap((name) => [
    [key(name), 22] as const,
    [key(`volume.${name}`), 22] as const,
    [deviceOption('disk', `initial.${name}`), 22] as const,
  ]),
  [deviceOption('disk', 'initial.copy'), 22],
  [key('volatile.initial.copied'), 22],
  [deviceOption('unix-block', 'limits.read'), 22],
  [deviceOption('unix-block', 'limits.write'), 22],
  [deviceOption('usb', 'attached'), 19],
];

/** Tables, roles, restrictions and certification rules: the code that uses one asks the gate by this name. */
export const NEWER_FEATURES = {
  operationHistory: 19,
  etcdLog: 19,
  // Release 0.1.0 creates a VM from such an image with its root disk only.
  imageDisks: 19,
  // After a crash, release 0.1.0 would misread the intent, and resume a VM that runs on the other server.
  liveMigrationBetweenServers: 19,
  // Release 0.1.0 cannot save, resume or receive a VM with the new devices and CPU models.
  vmHardware: 19,
  // Release 0.1.0 drops `config.json` when it unpacks an image, and misreads the protocol of its source.
  ociImages: 22,
  witness: 19,
  storageBuckets: 23,
  // The drivers whose definition says `remote`.
  sharedStorage: 23,
  // Release 0.1.0 has `io.bus` for other NICs, so only a lookup of the network tells that it is new.
  ovnNicBus: 22,
  // Release 0.1.0 refuses to copy the volume of a different member, which clients migrate while the extension is not announced.
  memberVolumeCopies: 22,
  // The table `replicas`, which a move with `refresh` needs as well.
  replication: 21,
  // Their tables, and the members `user/NAME` of groups.
  browserLogins: 20,
  backupRepositories: 21,
  notifications: 24,
  // Release 0.3.0 refuses every change of a target that has the key `helo`.
  mailGreeting: 25,
  // Release 0.3.0 does not serve `incus_health_findings`.
  findingMetrics: 25,
  // The column `storage_bucket_id` of `backup_jobs`, and the keys `backups.*` of buckets.
  bucketBackups: 24,
  // Release 0.2.0 prunes protected backups, misreads the jobs of drills, and ignores `in_place`.
  backupSets: 24,
  // Release 0.1.0 ignores the headers of these extensions. A stock client would save an empty file as its direct backup.
  backupExtensions: 21,
  // Release 0.2.0 ignores `x_refresh_config` and the overrides of a restore, and keeps the files of a volume that has moved away.
  wholeChanges: 24,
  // The tables `nodes_shutdowns` and `lease_exemptions`, which a leader of release 0.2.0 would not read before a failover.
  losslessFailover: 24,
  clusterReboots: 24,
  // The tables `cluster_shutdown_members`, `nodes_awaited`, `nodes_renewals` and `nodes_declared_off`.
  clusterShutdown: 25,
  // Release 0.2.0 cannot start a container with a volume in a directory that only root may pass.
  privateVolumes: 24,
  // Release 0.2.0 removes the DHCP options of projects from OVN.
  projectDomains: 24,
  // Release 0.2.0 ignores `image.oci.healthcheck.*`.
  imageHealthChecks: 24,
  // Release 0.2.0 has `ipv4.dhcp.gateway=none` for OVN networks only.
  bridgeWithoutGateway: 24,
  // Their tables. Release 0.2.0 reads the type as a bridge.
  meshNetworks: 24,
  // Release 0.3.0 gives its own `tunnel.NAME.local` and `.interface` to all members when it changes the network.
  memberTunnels: 25,
  // Release 0.3.0 waits out every promise for a floating address, and does not give way during its own.
  watchedAddresses: 25,
  // Release 0.2.0 refuses every change of an instance that has `volatile.last_state.exit_status`.
  exitStatus: 24,
  // The table `applied_sets`.
  stacks: 24,
  // Release 0.3.0 has neither the route nor the interval that it chooses.
  protectionSetup: 25,
  // An import sets `io.name` only where every member knows it.
  nicSlots: 25,
  // The extension that announces `network.manage_firewalls`.
  manageFirewalls: 25,
  // Release 0.3.0 knows neither the step, nor a copy that lacks a volume which a different copy carries.
  groupMoves: 25,
  // Release 0.3.0 ignores `x_application`, and runs the command as root.
  stackCommands: 25,
  // The table `nodes_restarts`.
  announcedRestarts: 25,
  // Release 0.3.0 ignores `dry_run` of a restore in place, and backs up no stack as a whole.
  stackBackups: 25,
  // Release 0.3.0 would roll a stack back without its host paths.
  checkpointTasks: 25,
  // The table `workflows`. Release 0.3.0 ignores `restart` of a restore in place.
  workflows: 25,
  // Release 0.3.0 has neither their routes nor the workflow of forks.
  forks: 25,
  detachedCommands: 25,
  // Release 0.3.0 refuses `oci.init`, `oci.stdin` and `oci.tty`.
  serviceProcesses: 25,
  // The extension that announces `egress.allow`.
  egress: 25,
  // The table `stack_revisions`.
  stackSources: 25,
  // Release 0.3.0 enforces no deadline, and would keep the instance of a run.
  lifetimes: 25,
  // Release 0.3.0 ignores `recreate`, `no_rollback` and `wait_timeout`.
  applyUpdates: 25,
  // Release 0.3.0 refuses `source.backup`, and starts a service on a volume that is half filled.
  stackData: 25,
  // The tables of routes and their certificates.
  ingress: 25,
  // Release 0.4.0 refuses a token that ends with a fingerprint.
  pinnedTokens: 26,
  // Release 0.4.0 ignores the caches of a run, and does not report how it ended.
  runJobs: 26,
  // Release 0.4.0 recovers neither their workflows nor the evacuation of a retirement.
  tasks: 26,
  // The table `state_keys`. Release 0.4.0 would boot a container that arrives with its memory.
  containerStates: 26,
  // Release 0.4.0 ignores `x-successor` in a removal that is passed on to it.
  successors: 26,
  // Release 0.4.0 refuses the checkpoint tasks `freeze` and `thaw`.
  checkpointFreezes: 26,
  // Release 0.4.0 restores all data of a checkpoint, and would forget the one that a rollback leaves.
  keptData: 26,
  // The tables `applied_sets_config` and `stack_series`.
  stackPolicy: 26,
  // The tables of colleagues, and the workflow that shares a project.
  sharing: 26,
  // Release 0.4.0 ignores `x_policy` and `rewind_policy` of a restore.
  policyRewinds: 26,
  // A member of release 0.4.0 cannot fence itself.
  stalledPoolFailover: 26,
  // Release 0.4.0 cannot move a group that has root disks in a shared pool.
  sharedGroupMoves: 26,
  // Release 0.4.0 would serve a route without its password.
  routeOptions: 26,
} as const satisfies Readonly<Record<string, number>>;

export type NewerFeature = keyof typeof NEWER_FEATURES;

/** A call changes nothing that other members read, so it needs only the called member to be upgraded. */
export const NEWER_CALLS: Readonly<Partial<Record<CallName, number>>> = {
  acmeAnswer: 22,
  acmeOrder: 22,
  acmeProvider: 26,
  applyProxy: 25,
  awaitRelease: 23,
  blockedTraffic: 25,
  checkpointTask: 25,
  checkProxy: 25,
  claimMember: 22,
  clock: 24,
  compareDisk: 21,
  confirmLease: 25,
  cpus: 19,
  dropReady: 26,
  glances: 20,
  health: 19,
  hearsMember: 25,
  hostAddresses: 25,
  hostPorts: 24,
  leaveStalledPool: 26,
  memoryObstacles: 26,
  moveBucket: 26,
  ownSettings: 21,
  poolAnswers: 23,
  prepareHandover: 23,
  recoveryPoint: 26,
  routeLog: 26,
  startObstacles: 24,
  supportFiles: 19,
  tryRoutes: 26,
  usage: 20,
  verify: 24,
};
