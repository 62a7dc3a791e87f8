/** The upgrade steps of this release. Each has a heading of the same title in `CHANGELOG.md`. */
import { isPrivateName, parseDomains } from '@incus/api/ingress/domains.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import { isHostDataDisk, SERVICE_KEY } from '@incus/api/server/stack.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isFalse, isTrue } from '@incus/api/values/go-text.js';
import type { REMOVED_SETTINGS } from '@incus/api/values/removed-keys.js';
import { endlessTokens, openFgaStore, openSso, refusedCertificates, restrictedClients, rootRoles } from './access-steps.js';
import { judgedPorts, natBridges, restrictedProjects, ungrantedNetworks } from './network-steps.js';
import { routesBelowLocks, routesWithOutsideTls, routesWithVisitorLists, weakRoutePasswords } from './route-steps.js';
import { PREVIOUS, type ServerFacts } from './server-facts.js';
import { containersWithSubvolumes, unlimitedContainers } from './size-steps.js';

export interface UpgradeStep {
  readonly title: string;
  readonly action: string;
  /** Names what the step concerns on a server. Absent if the API cannot show that. */
  readonly find?: (facts: ServerFacts) => readonly string[];
}

type Finder = NonNullable<UpgradeStep['find']>;

const inProject = (kind: string, name: string, project: string): string =>
  project === 'default' ? `${kind} ${name}` : `${kind} ${name} (project ${project})`;
const nameOf = ({ name, project }: Instance): string => inProject('instance', name, project);
const servicesOf = ({ instances }: ServerFacts): Instance[] => instances.filter(({ config }) => SERVICE_KEY in config);

/** The mark of an applied object is `PROJECT/SET URL`. */
const stackOf = ({ config, project }: Instance): string =>
  inProject('stack', /\/(?:compose\.)?(\S+)/.exec(config[APPLY_KEYS.set] ?? '')?.[1] ?? '', project);
const stacksOf = (instances: readonly Instance[]): string[] => [...new Set(instances.map(stackOf))];

const disksOf = (instances: readonly Instance[], isMeant: (disk: ConfigMap) => boolean): string[] =>
  instances.flatMap((instance) =>
    Object.entries(instance.expanded_devices ?? {})
      .filter(([, device]) => device['type'] === 'disk' && isMeant(device))
      .map(([name]) => `disk ${name} of ${nameOf(instance)}`),
  );

const isRewoundPath = (disk: ConfigMap): boolean => isHostDataDisk(disk) && !isTrue(disk['readonly']) && !isFalse(disk['source.backup']);

const isBackedUp = ({ expanded_config: config = {} }: Instance): boolean => Boolean(config['backups.repository']);
const backedUp = ({ instances }: ServerFacts): Instance[] => instances.filter(isBackedUp);

const keysWith =
  (values: ConfigMap): Finder =>
  ({ config }) =>
    Object.entries(values).flatMap(([key, value]) => (config[key] === value ? `key ${key}=${value}` : []));

/** @param since The schema that brought the key. An older server has the former behaviour without it. */
function removed(key: keyof typeof REMOVED_SETTINGS, since: number, objectsOf: Finder = () => []): Finder {
  const former = key === 'ingress.private_visitors' ? 'false' : 'true';
  return (facts) => {
    const value = facts.config[key];
    const setting = value === undefined ? `the default of ${key}` : `key ${key}=${value}`;
    if (value === former || (value === undefined && facts.schema < since)) return [setting, ...objectsOf(facts)];
    return [];
  };
}

function olderMembers({ schema, members }: ServerFacts): string[] {
  if (schema >= PREVIOUS) return [];
  const older = members.filter((member) => member.name !== '' && member.schema < PREVIOUS);
  return [`the database, which has schema ${schema}`, ...older.map(({ name, release }) => `member ${name} (${release})`)];
}

/** From a remote, only health tells, and it names only containers with restricted disks. A server that needs a stop restarts all. */
function olderGuests({ schema, upgradedAt, instances, health }: ServerFacts): string[] {
  if (schema < PREVIOUS) return [];
  if (upgradedAt === undefined)
    return health.findings.flatMap(({ message }) => /^Instance .*?(?= has run since before the upgrade)/.exec(message) ?? []);
  const startedBefore = ({ last_used_at: started }: Instance): boolean =>
    Date.parse(started) > 0 && Date.parse(started) < Date.parse(upgradedAt);
  return instances.filter((instance) => instance.status !== 'Stopped' && startedBefore(instance)).map(nameOf);
}

function openPrivateRoutes({ config, routes }: ServerFacts): string[] {
  const domains = parseDomains(config['ingress.private_domains']);
  const open = routes.filter(({ host, options }) => isPrivateName(host, domains) && options?.allow === undefined);
  return open.map(({ name, project }) => inProject('route', name, project));
}

/** The problems that `health.basic_status` has made notes. */
const HIDDEN_ERRORS = /^(host-check-failed|route-(?!dns).*|stack-interrupted|backup-incomplete)$/;

export const UPGRADE_STEPS: readonly UpgradeStep[] = [
  {
    title: 'Releases before 0.5.0 need a stop',
    action: 'Upgrade to 0.5.0 and finalize that first. Or stop every member, install, and reboot.',
    find: olderMembers,
  },
  {
    title: 'Restart the instances that 0.4.0 started',
    action: 'Restart them before the upgrade.',
    find: olderGuests,
  },
  {
    title: 'SSO accounts have only the roles of their groups',
    action: 'Put your administrators into a group first, or set authorization.client.oidc.',
    find: openSso,
  },
  { title: 'Expired certificates are refused', action: 'Add a current certificate for each client.', find: refusedCertificates },
  { title: 'A revocation list must be current', action: 'If the server has ca.crl, replace it before its next update is due.' },
  {
    title: 'The client checks the name and the dates of a server',
    action: 'Renew a server certificate that has expired or lacks its name.',
  },
  {
    title: 'A renewal proves that the client has the new key',
    action: 'Change the scripts with which these clients replace their own certificates.',
    find: restrictedClients,
  },
  { title: 'Trust tokens expire after a day', action: 'Use them within a day of the upgrade, or create new ones.', find: endlessTokens },
  {
    title: 'Grants in OpenFGA end with their object',
    action: 'Delete the grants on names that no object has. Grant again in scripts that create an object anew.',
    find: openFgaStore,
  },
  {
    title: 'A role that is as good as root needs a flag',
    action:
      'Restrict the project or remove the role, unless you trust its holders with the server. Add --allow-root to scripts that grant it.',
    find: rootRoles,
  },
  {
    title: 'Lifting restrictions and sharing with an existing user need flags',
    action: 'Add --allow-root or --existing-user to the scripts that mean it.',
  },
  {
    title: "A tenant's VM writes to host paths only as mapped users",
    action: 'Map the owner of the files with raw.idmap.',
    find: ({ instances, projects }) => {
      const confined = projects.filter(({ config }) => isTrue(config['restricted']) && config['restricted.devices.disk.paths']);
      const names = new Set(confined.map(({ name }) => name));
      const vms = instances.filter(({ type, project }) => type === 'virtual-machine' && names.has(project));
      return disksOf(vms, ({ source = '', readonly }) => source.startsWith('/') && !isTrue(readonly));
    },
  },
  { title: 'Restricted projects need grants for more values', action: 'Give restricted.networks.subnets to tenants with OVN forwards.' },
  { title: 'The default action of a shared OVN network holds', action: 'Add a rule to the ACL for what a NIC has allowed by default.' },
  {
    title: 'The volumes of the daemon cannot be attached or copied',
    action: 'Remove the disks and backup schedules of these volumes.',
  },
  {
    title: 'A disk cannot be mounted through /proc/self',
    action: 'Give the disk a different path.',
    find: ({ instances }) => disksOf(instances, ({ path = '' }) => /^\/*(proc\/+(\d+|self|thread-self|net)|dev\/+fd)\//.test(path)),
  },
  { title: 'A job returns no hooks or settings of git', action: 'Let a job that must return a whole repository pack it.' },
  {
    title: "A tenant's disk quota must hold",
    action: 'Move them to a pool that enforces sizes, or unset the disk quota of their project.',
    find: (facts) => unlimitedContainers(facts).map(nameOf),
  },
  {
    title: 'Tenants cannot create btrfs subvolumes',
    action: 'Restart them after the upgrade.',
    find: (facts) => containersWithSubvolumes(facts).map(nameOf),
  },
  {
    title: 'A missing host path is not created again',
    action: 'To reset an application, empty its directory instead of deleting it.',
  },
  {
    title: 'Healing starts no old replica',
    action: 'If a failover may lose more than the default, set replication.max_age.',
    find: ({ instances }) =>
      instances.filter(({ expanded_config: keys }) => keys?.['replication.members'] && !keys['replication.max_age']).map(nameOf),
  },
  {
    title: 'Healing needs shared host paths, and a watchdog on a SAN',
    action: 'After the upgrade, give source.shared=true to each disk whose path has the same data on all members. Give sanlock a watchdog.',
    find: ({ config, instances }) => (Number(config['cluster.healing_threshold']) > 0 ? disksOf(instances, isHostDataDisk) : []),
  },
  {
    title: 'Copies and forks do not write to the data of their original',
    action: 'Give copies of services disks of their own, and add --share or --without to forks of instances with writable host paths.',
  },
  {
    title: 'An edited directory is sent, or the apply fails',
    action: 'Add :ro to the mounts of relative directories that services only read.',
  },
  {
    title: 'Compose values that would change are refused',
    action: 'Quote the value that the service has now, and run commands with && or the like through sh -c.',
  },
  {
    title: 'A stack belongs to its directory',
    action: 'Give a "name" to each Compose file that you apply from several directories.',
  },
  {
    title: 'A lock covers the routes below its name',
    action:
      'Give the option allow=any to each route that must stay open. Add the keys of locks to the Terraform files that have their routes.',
    find: routesBelowLocks,
  },
  { title: 'A restore brings back no removed route', action: 'Add --rewind-policy to scripts that rely on it.' },
  {
    title: 'A new password of a route needs 12 characters',
    action: 'Replace shorter ones in Compose files and scripts.',
    find: weakRoutePasswords,
  },
  {
    title: 'The target of a route is verified',
    action: 'Run "incus route list" after the upgrade, and give --backend-ca to each route that fails.',
    find: routesWithOutsideTls,
  },
  { title: 'The CA of routes vouches only for private names', action: 'Give your clients the new output of "incus route ca".' },
  { title: 'A port that leaves a Compose file is closed', action: 'Apply each file with ports in x-incus.protection once as it is.' },
  {
    title: 'Forwarded requests are not private',
    action: 'If a tunnel or a proxy is in front of these routes, add it to ingress.trusted_proxies.',
    find: routesWithVisitorLists,
  },
  {
    title: 'New mesh networks are encrypted',
    action: 'Install wireguard-tools on every member, and open UDP port 51849 between them. Then set mesh.encrypted=true on these.',
    find: ({ networks }) =>
      networks
        .filter(({ type, config }) => type === 'mesh' && !config['mesh.encrypted'])
        .map(({ name, project }) => inProject('network', name, project)),
  },
  {
    title: 'Restricted projects reach only public addresses',
    action: 'After the upgrade, list the internal addresses that each needs in restricted.networks.reach.',
    find: restrictedProjects,
  },
  {
    title: 'Restricted projects use only their own addresses',
    action: 'Give each NIC the address that its guest sets by itself, or set restricted.networks.spoofing=allow after the upgrade.',
    find: restrictedProjects,
  },
  {
    title: 'Restricted projects need a grant for networks on the LAN',
    action: 'Name the network in restricted.networks.access, or move the instances to a bridge or a mesh.',
    find: ungrantedNetworks,
  },
  {
    title: 'A bridge with NAT takes no connections from outside',
    action: 'If a router or a VPN leads to its subnet, name those sources in ipv4.nat.inbound after the upgrade.',
    find: natBridges,
  },
  {
    title: "Published ports obey ACLs and the host's firewall",
    action: "Allow the ports that must stay open, in the ACLs and in the host's input rules.",
    find: (facts) => judgedPorts(facts).map(nameOf),
  },
  {
    title: 'An import does not drop a Proxmox firewall',
    action: 'Give each NIC that has firewall=1 an ACL in scripts that import guests, or add --force.',
  },
  {
    title: 'Viewers do not see Compose labels',
    action: 'Give a dashboard that reads the labels of services the role user instead of viewer.',
  },
  {
    title: 'Forks get new SSH host keys',
    action: 'Let scripts read the host key of each fork. Replace the keys of existing forks by hand.',
  },
  {
    title: 'Logins end when a user leaves incus-admin',
    action: 'Add each user who reaches the Unix socket in a different way to its group.',
  },
  {
    title: 'A service leaves no set-ID file on the host',
    action: 'Restart their instances after the upgrade, and look for set-ID files in their sources.',
    find: ({ instances }) => disksOf(instances, (disk) => disk['shift'] === 'auto' && !isTrue(disk['readonly'])),
  },
  {
    title: 'Private names refuse public visitors',
    action: 'Give the option allow=any to each route that must stay open.',
    find: removed('ingress.private_visitors', 26, openPrivateRoutes),
  },
  {
    title: 'Rollbacks keep confirmed writes',
    action: 'Set user.compose.rollback=restore on each service whose data every rollback must rewind.',
    find: removed('apply.rewind_all', 26, (facts) => stacksOf(servicesOf(facts))),
  },
  {
    title: 'An update restarts the databases of a changed service',
    action: 'Set user.compose.rollback=keep on each database that must stay open during the updates of others.',
  },
  {
    title: 'A new image needs a way back',
    action: 'Set source.backup to true or false on each of these disks.',
    find: (facts) => disksOf(servicesOf(facts), (disk) => isRewoundPath(disk) && !disk['source.backup']),
  },
  {
    title: 'A first apply waits for its services',
    action: 'Give --wait-timeout to scripts that start a service which is slow to become healthy.',
  },
  {
    title: 'The update of a system needs --discard',
    action: 'Add --discard / to scripts that run "incus rebuild --update" for a system container or a VM.',
  },
  {
    title: 'The HOME of an image holds',
    action: 'Delete the cached images that set HOME. Move the files of their containers from the home of the user to that of the image.',
  },
  {
    title: 'Backups hold the attached volumes',
    action: 'Give source.backup=false to each disk whose volume needs no backup.',
    find: (facts) =>
      disksOf(
        backedUp(facts).filter(({ expanded_config: config = {} }) => !config['backups.volumes']),
        (disk) => Boolean(disk['pool'] && disk['source']) && !isTrue(disk['dependent']) && !disk['source.backup'],
      ),
  },
  {
    title: 'A backup that lacks data fails',
    action: 'Set source.backup to true or false on each of these disks.',
    find: (facts) => disksOf(backedUp(facts), (disk) => isRewoundPath(disk) && !disk['source.backup']),
  },
  {
    title: 'Protection also backs up the server',
    action: 'Set server.schedule=@never on a repository whose password others know.',
    find: (facts) => [...new Set(backedUp(facts).map(({ expanded_config: config = {} }) => `repository ${config['backups.repository']}`))],
  },
  {
    title: 'Rollbacks and restores include host paths',
    action: 'Give source.backup=false to each disk that they must leave alone.',
    find: removed('instances.keep_host_paths', 25, (facts) => disksOf(servicesOf(facts), isRewoundPath)),
  },
  {
    title: 'The services of a stack stay together',
    action: 'Stop a replicated service that must stay down. Give a service its own placement.label to move it alone.',
    find: removed('apply.separate_services', 26, (facts) =>
      servicesOf(facts)
        .filter(({ expanded_config: config = {} }) => config['replication.members'] && isFalse(config['boot.autostart']))
        .map(nameOf),
    ),
  },
  {
    title: 'Apply keeps what was added by hand',
    action: 'Add --exact to scripts that must remove it.',
    find: removed('apply.exact', 24, ({ instances }) => stacksOf(instances.filter(({ config }) => APPLY_KEYS.set in config))),
  },
  {
    title: 'New stacks have networks of their own',
    action: 'Expect the names STACK-SERVICE in scripts that create a stack, also after "incus stack down".',
    find: removed('apply.plain_names', 24),
  },
  {
    title: 'New services get fresh root disks',
    action: 'Put the data of a new service on volumes, or give it user.compose.recreate=false.',
    find: removed('apply.keep_roots', 25),
  },
  {
    title: 'New services have no init and no terminal',
    action: 'Add "init: true" or "tty: true" to each service that needs them.',
    find: removed('apply.keep_init', 25, (facts) =>
      servicesOf(facts)
        .filter(({ config }) => isTrue(config['oci.init']) || isTrue(config['oci.stdin']))
        .map(nameOf),
    ),
  },
  {
    title: 'A stack that is down keeps its files',
    action: 'Add --volumes to scripts that must delete a stack.',
    find: removed('apply.down_deletes_files', 25),
  },
  {
    title: 'Stacks share a route only on request',
    action: 'Give the option "shared" to each route that a stack shares with other instances.',
    find: removed('apply.share_routes', 26, ({ routes }) =>
      routes
        .filter(({ backends, options }) => backends.length > 1 && !isTrue(options?.shared))
        .map(({ name, project }) => inProject('route', name, project)),
    ),
  },
  {
    title: 'Health reports every error',
    action: 'Fix these problems first if a monitor reads the status of health.',
    find: removed('health.basic_status', 26, ({ health }) =>
      (health.notes ?? []).filter(({ x_code = '' }) => HIDDEN_ERRORS.test(x_code)).map(({ message }) => message),
    ),
  },
  {
    title: 'Notifications have the state closed',
    action: 'Let the receivers of webhooks end an alert for that state too.',
    find: removed('notifications.always_resolved', 25, ({ notificationTargets }) =>
      notificationTargets.filter(({ type }) => type === 'webhook').map(({ name }) => `notification target ${name}`),
    ),
  },
  {
    title: 'Imports refuse guests that would not work',
    action: 'Add --force to scripts that import such guests.',
    find: removed('instances.import.force', 25),
  },
  {
    title: 'Mount options must take effect',
    action: 'Remove the options that "incus admin verify" names before you change such a disk.',
    find: removed('instances.disk.any_options', 26, ({ instances }) => disksOf(instances, (disk) => 'raw.mount.options' in disk)),
  },
  {
    title: 'Healing waits after a cold start',
    action: 'If healing must not wait, set the key again after the upgrade.',
    find: keysWith({ 'cluster.cold_start_wait': '0' }),
  },
  {
    title: 'Three keys keep their values',
    action: 'Unset each to get the behaviour of a new server.',
    find: keysWith({ 'audit.max_records': '0', 'cluster.healing_stalled_pools': 'false', 'instances.disk.later_mounts': 'true' }),
  },
  {
    title: 'A manual schema step has one key',
    action: 'Set cluster.upgrade_finalize=manual before the upgrade.',
    find: keysWith({ 'user.cluster.upgrade_finalize': 'manual' }),
  },
  { title: 'Export does not overwrite a file', action: 'Add --force to scripts that reuse a name.' },
  {
    title: 'Exports and copies of data in use are of one instant',
    action: 'On dir and thick LVM, leave room in the pool for a copy of what you export while it is in use.',
  },
  { title: 'Repositories are verified daily', action: 'If downloads cost money, set verify.schedule on the repository.' },
  { title: 'An edit that cannot be applied is refused', action: 'Remove read-only fields from the files that scripts give to "edit".' },
  { title: 'The disks of a stopped container have no files', action: 'Start the container first, or use "incus storage volume file".' },
  { title: 'Info hides secrets', action: 'Add --show-sensitive to scripts that read them.' },
  { title: 'Apply has no --set and no --merge', action: 'Write --stack instead of --set, and leave out --merge.' },
  {
    title: 'The client applies files only to 0.5.0 or later',
    action: "Use the client of the server's release until you have upgraded it.",
    find: olderMembers,
  },
  { title: 'Piped answers of init include the question about firewalls', action: 'Add that answer, or use --preseed.' },
  { title: 'Old addresses of the console and the manual are gone', action: 'Change bookmarks of /ui/apps to /ui/stacks.' },
];
