import { selectsCard } from '../devices/card-selectors.js';
import { invalid } from '@incus/base/fault.js';
import { because, type RefusalDetail } from '@incus/base/refusal.js';

import type { ConfigMap, DevicesMap } from '../values/config-map.js';
import { isFalse, isFalseOrEmpty, isTrue, quote } from '../values/go-text.js';
import type { ProjectContents } from './project-limits.js';
import { parseRawIdmap, type RawIdmapEntry } from '../values/raw-idmap.js';
import { REPLICATION_MEMBERS } from '../instances/replication.js';
import { isTmpfsDisk } from '../devices/devices.js';
import { isPublishedPort } from '../devices/proxy-device.js';
import { instanceConfigKey } from '../instances/instance-config-keys.js';
import { restrictedBy } from './project-remedies.js';

/** What a restriction says where the project does not. Those that are not here say nothing. */
const DEFAULTS: Readonly<Record<string, string>> = {
  'restricted.backups': 'block',
  'restricted.cluster.target': 'block',
  'restricted.containers.nesting': 'block',
  'restricted.containers.interception': 'block',
  'restricted.containers.lowlevel': 'block',
  'restricted.containers.privilege': 'unprivileged',
  'restricted.virtual-machines.lowlevel': 'block',
  'restricted.virtual-machines.nesting': 'allow',
  'restricted.devices.unix-char': 'block',
  'restricted.devices.unix-block': 'block',
  'restricted.devices.unix-hotplug': 'block',
  'restricted.devices.infiniband': 'block',
  'restricted.devices.gpu': 'block',
  'restricted.devices.usb': 'block',
  'restricted.devices.pci': 'block',
  'restricted.devices.proxy': 'block',
  'restricted.devices.nic': 'managed',
  'restricted.devices.disk': 'managed',
  'restricted.snapshots': 'block',
};

export const isRestrictedProject = (config: ConfigMap): boolean => isTrue(config['restricted']);

/** What a restriction is set to, by the project or by default. It means nothing unless the project is restricted. */
export const restriction = (config: ConfigMap, key: string): string => config[key] ?? DEFAULTS[key] ?? '';

/** Whether a restricted project blocks something altogether. */
export const blocks = (config: ConfigMap, key: string): boolean => isRestrictedProject(config) && restriction(config, key) === 'block';

/** Entries of a list in a project's configuration; none where it is not set. */
export const listed = (config: ConfigMap, key: string): string[] =>
  (config[key] ?? '')
    .split(',')
    .map((entry) => entry.trim())
    .filter((entry) => entry !== '');

type Kind = 'container' | 'virtual-machine' | 'profile';

/** Something that restrictions judge. */
interface Judged {
  readonly kind: Kind;
  readonly name: string;
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
}

/**
 * Whether a project keeps its restrictions, with what it is about to hold: instances as they are in effect, and profiles.
 * @throws Fault `invalid` that names what is forbidden
 */
export function checkRestrictions(contents: ProjectContents): void {
  const { project } = contents;
  if (!isRestrictedProject(project.config)) return;
  const judged: readonly Judged[] = [
    ...contents.instances.map((instance) => ({ ...instance, kind: instance.type })),
    ...contents.profiles.map((profile) => ({ ...profile, kind: 'profile' as const })),
  ];
  for (const each of judged) {
    checkConfig(project, each);
    for (const [name, device] of Object.entries(each.devices)) {
      const refusal = deviceRefusal(project.config, device);
      if (refusal !== undefined)
        throw invalid(
          `Invalid device ${quote(name)} on ${each.kind} ${quote(each.name)} of project ${quote(project.name)}: ${refusal.reason}`,
          restrictedBy(project.name, [refusal.by], `devices.${name}`),
        );
    }
  }
  for (const { name, config } of [...judged, ...contents.volumes]) {
    const repository = config['backups.repository'] ?? '';
    if (repository !== '' && !repositoryAllowed(project.config, repository))
      throw invalid(
        `Invalid backups.repository of ${quote(name)} in project ${quote(project.name)}: ${repositoryRefusal(repository)}`,
        restrictedBy(project.name, ['restricted.backups.repositories'], 'config.backups.repository'),
      );
  }
  const stray = contents.volumes.find(({ pool }) => !isListed(project.config, POOLS, pool));
  if (stray !== undefined)
    throw invalid(
      `Invalid ${stray.kind ?? 'custom volume'} ${quote(stray.name)} of project ${quote(project.name)}: ${poolRefusal(stray.pool)}`,
      restrictedBy(project.name, [POOLS], 'pool'),
    );
}

function checkConfig(project: ProjectContents['project'], judged: Judged): void {
  const { kind } = judged;
  const where = `on ${kind} ${quote(judged.name)} of project ${quote(project.name)}`;
  // A profile must pass the restrictions of both types.
  const otherType = { container: 'restricted.virtual-machines.', 'virtual-machine': 'restricted.containers.', profile: undefined }[kind];
  const isMet = (name: string): boolean =>
    (otherType !== undefined && name.startsWith(otherType)) || restriction(project.config, name) === 'allow';
  for (const [key, value] of Object.entries(judged.config)) {
    const guard = instanceConfigKey(key)?.check.guard;
    if (guard?.judged !== 'always' || guard.by.every(isMet) || guard.isHarmless?.(value, judged.config) === true) continue;
    const unmet = guard.by.filter((name) => !isMet(name));
    const remedy = restrictedBy(project.name, unmet, `config.${key}`);
    if (guard.reason !== undefined)
      throw invalid(`Invalid value ${quote(value)} for config ${quote(key)} ${where}: ${guard.reason}`, remedy);
    if (key !== 'raw.idmap') throw invalid(`Use of low-level config ${quote(key)} ${where} is forbidden`, remedy);
    const index = parseRawIdmap(value).findIndex((entry) => !isMappable(project.config, entry));
    if (index >= 0)
      throw invalid(
        `Use of low-level "raw.idmap" element ${index} ${where} is forbidden`,
        restrictedBy(project.name, ['restricted.idmap.uid', 'restricted.idmap.gid'], `config.${key}`),
      );
  }
  for (const entry of listed(judged.config, REPLICATION_MEMBERS)) {
    const reason = replicationRefusal(project.config, entry);
    if (reason !== undefined)
      throw invalid(
        `Invalid value ${quote(entry)} for config "${REPLICATION_MEMBERS}" ${where}: ${reason}`,
        restrictedBy(project.name, ['restricted.cluster.groups'], `config.${REPLICATION_MEMBERS}`),
      );
  }
  if (kind === 'container') checkIsolation(project.config, judged.config, where);
  // A VM can run VMs unless it says otherwise.
  if (
    kind === 'virtual-machine' &&
    blocks(project.config, 'restricted.virtual-machines.nesting') &&
    !isFalse(judged.config['security.nesting'])
  )
    throw invalid(
      `Virtual machine nesting is forbidden ${where}: set "security.nesting" to "false"`,
      needsSetting('security.nesting', 'false'),
    );
}

const needsSetting = (key: string, value: string): RefusalDetail =>
  because('restricted', `config.${key}`, { label: `Set ${key} to ${value}`, flag: `--config ${key}=${value}` });

/** A failover moves an instance to its copy, so naming the place of a copy is targeting. A group that the project is limited to is not. */
export function replicationRefusal(restrictions: ConfigMap, entry: string): string | undefined {
  const groups = allowedGroups(restrictions);
  if (entry.startsWith('@') && groups !== undefined)
    return groups.includes(entry.slice(1)) ? undefined : "Project isn't allowed to use this cluster group";
  if (!blocks(restrictions, 'restricted.cluster.target')) return undefined;
  return "This project doesn't allow cluster member targeting. Name a group of restricted.cluster.groups";
}

/** A container that says nothing about it is not isolated. */
function checkIsolation(restrictions: ConfigMap, config: ConfigMap, where: string): void {
  if (restriction(restrictions, 'restricted.containers.privilege') !== 'isolated' || isTrue(config['security.idmap.isolated'])) return;
  throw invalid(
    `Invalid value ${quote(config['security.idmap.isolated'] ?? '')} for config "security.idmap.isolated" ${where}: Non-isolated containers are forbidden`,
    needsSetting('security.idmap.isolated', 'true'),
  );
}

/** Whether the host's ids of an entry of `raw.idmap` are among those that the project may use. */
function isMappable(restrictions: ConfigMap, entry: RawIdmapEntry): boolean {
  const covers = (key: string): boolean =>
    listed(restrictions, key).some((range) => {
      const [first = '', last = first] = range.split('-');
      return Number(first) <= entry.hostId && entry.hostId + entry.count - 1 <= Number(last);
    });
  return (!entry.isUid || covers('restricted.idmap.uid')) && (!entry.isGid || covers('restricted.idmap.gid'));
}

/** Devices that are allowed or not, whatever they say. */
const PLAIN_DEVICES: Readonly<Record<string, string>> = {
  'unix-char': 'Unix character devices are forbidden',
  'unix-block': 'Unix block devices are forbidden',
  'unix-hotplug': 'Unix hotplug devices are forbidden',
  infiniband: 'Infiniband devices are forbidden',
  gpu: 'GPU devices are forbidden',
  usb: 'USB devices are forbidden',
  pci: 'PCI devices are forbidden',
};

interface Refusal {
  readonly reason: string;
  /** The restriction that can allow it, with its value unless that is `allow`. */
  readonly by: string;
}

const NICS = 'restricted.devices.nic';
const DISKS = 'restricted.devices.disk';
const NETWORKS = 'restricted.networks.access';
export const PROXIES = 'restricted.devices.proxy';

/** Why a device is forbidden, or undefined. */
function deviceRefusal(restrictions: ConfigMap, device: Readonly<Record<string, string>>): Refusal | undefined {
  const type = device['type'] ?? '';
  const plain = PLAIN_DEVICES[type];
  const by = `restricted.devices.${type}`;
  if (plain !== undefined) return restriction(restrictions, by) === 'allow' ? undefined : { reason: plain, by };
  if (type === 'nic') return nicRefusal(restrictions, device);
  if (type === 'proxy') return proxyRefusal(restrictions, device);
  return type === 'disk' ? diskRefusal(restrictions, device) : undefined;
}

/** With `allow`, a proxy can connect as root to any socket of the host, also to that of the daemon. */
function proxyRefusal(restrictions: ConfigMap, device: Readonly<Record<string, string>>): Refusal | undefined {
  const [rule, isPort] = [restriction(restrictions, PROXIES), isPublishedPort(device)];
  if (rule === 'allow' || (rule === 'ports' && isPort)) return undefined;
  if (rule === 'ports') return { reason: 'Only proxy devices from a port of the host to a port of a container are allowed', by: PROXIES };
  return { reason: 'Proxy devices are forbidden', by: isPort ? `${PROXIES}=ports` : PROXIES };
}

function nicRefusal(restrictions: ConfigMap, device: Readonly<Record<string, string>>): Refusal | undefined {
  const { network = '', parent = '' } = device;
  const rule = restriction(restrictions, NICS);
  if (rule === 'block') return { reason: 'Network devices are forbidden', by: NICS };
  if (rule !== 'allow' && network === '') return { reason: 'Only managed network devices are allowed', by: NICS };
  if (selectsCard(device) && restrictions[NETWORKS])
    return { reason: 'With restricted.networks.access, a NIC must name its network or parent instead of selecting a card', by: NETWORKS };
  const used = network === '' ? parent : network;
  return used === '' || networkAllowed(restrictions, used, network !== '')
    ? undefined
    : { reason: 'Network not allowed in project', by: NETWORKS };
}

function diskRefusal(restrictions: ConfigMap, device: Readonly<Record<string, string>>): Refusal | undefined {
  const { path = '', pool = '', source = '' } = device;
  if (pool !== '' && !isListed(restrictions, POOLS, pool)) return { reason: poolRefusal(pool), by: POOLS };
  if (path === '/' && pool !== '') return undefined;
  // What the daemon itself makes for a guest.
  if (path === '' && (source === 'cloud-init:config' || source === 'agent:config')) return undefined;
  const rule = restriction(restrictions, DISKS);
  if (rule === 'block') return { reason: 'Disk devices are forbidden', by: DISKS };
  // A tmpfs reaches nothing of the host, and counts towards the memory of the container.
  if (pool !== '' || isTmpfsDisk(device)) return undefined;
  if (rule !== 'allow') return { reason: 'Attaching disks not backed by a pool is forbidden', by: DISKS };
  return allowedDiskParent(restrictions, source) === undefined
    ? { reason: `Disk source path ${quote(source)} not allowed`, by: `${DISKS}.paths` }
    : undefined;
}

/**
 * The host directory below which a restricted project may have the source of a disk. This compares only the text of the path: the code
 * that mounts it must make sure that no symbolic link leads out of that directory.
 * @returns Empty: anywhere. Undefined: nowhere.
 */
export function allowedDiskParent(restrictions: ConfigMap, source: string): string | undefined {
  if (!isRestrictedProject(restrictions)) return '';
  const parents = listed(restrictions, 'restricted.devices.disk.paths');
  if (parents.length === 0) return '';
  // Such as `cephfs:FILESYSTEM/PATH`, which is below no directory of the host.
  if (!source.startsWith('/')) return undefined;
  const wanted = cleanPath(source);
  return parents.map(cleanPath).find((parent) => wanted === parent || wanted.startsWith(parent === '/' ? '/' : `${parent}/`));
}

/** A path without `.`, `..` and doubled slashes, without looking at any file. */
export function cleanPath(path: string): string {
  const parts: string[] = [];
  for (const part of path.split('/')) {
    if (part === '..') parts.pop();
    else if (part !== '' && part !== '.') parts.push(part);
  }
  return `/${parts.join('/')}`;
}

/** Whether a project may see and use a network. */
export function networkAllowed(restrictions: ConfigMap, network: string, managed: boolean): boolean {
  if (isFalseOrEmpty(restrictions['restricted'])) return true;
  const nics = restriction(restrictions, NICS);
  if (nics === 'block') return false;
  if (!managed && nics !== 'allow') return false;
  return isListed(restrictions, NETWORKS, network);
}

/** Whether a list of a restricted project allows a name. A list that is not set allows all. */
const isListed = (restrictions: ConfigMap, key: string, name: string): boolean =>
  !isRestrictedProject(restrictions) || (restrictions[key] ?? '') === '' || listed(restrictions, key).includes(name);

/** Whether a project may use a backup repository. A restricted one has only those that it is given. */
export const repositoryAllowed = (restrictions: ConfigMap, repository: string): boolean =>
  !isRestrictedProject(restrictions) || listed(restrictions, 'restricted.backups.repositories').includes(repository);

export const repositoryRefusal = (repository: string): string =>
  `Backup repository ${quote(repository)} is not accessible from this project. An administrator can add it to restricted.backups.repositories`;

const POOLS = 'restricted.storage-pools.access';
const poolRefusal = (pool: string): string => `Storage pool ${quote(pool)} is not accessible from this project`;

/** Whether a project may see and use a storage pool. */
export const poolAllowed = (config: ConfigMap, pool: string): boolean =>
  config[`limits.disk.pool.${pool}`] !== '0' && isListed(config, POOLS, pool);

/** @param host As in the server's URL: with the port, unless that is the default one. */
export function imageServerAllowed(restrictions: ConfigMap, host: string): boolean {
  if (!limitsImageServers(restrictions)) return true;
  // Docker Hub has two names: users write the first, and clients connect to the second.
  const names = host === 'registry-1.docker.io' ? ['docker.io', 'index.docker.io', host] : [host];
  return listed(restrictions, IMAGE_SERVERS)
    .map((entry) => entry.toLowerCase())
    .some((entry) => names.includes(entry) || (entry.startsWith('*.') && host.endsWith(entry.slice(1))));
}

export const limitsImageServers = (restrictions: ConfigMap): boolean =>
  isRestrictedProject(restrictions) && (restrictions[IMAGE_SERVERS] ?? '') !== '';

/** A download without a hash hands out whatever a URL serves, also on networks that only the daemon reaches. */
export const unverifiedDownloadsAllowed = (restrictions: ConfigMap): boolean =>
  !isRestrictedProject(restrictions) || (restrictions[IMAGE_SERVERS] ?? '') !== '';

export const IMAGE_SERVERS = 'restricted.images.servers';

/** The cluster groups that a project may use. Undefined: all. */
export const allowedGroups = (restrictions: ConfigMap): readonly string[] | undefined =>
  isRestrictedProject(restrictions) && restrictions['restricted.cluster.groups']
    ? listed(restrictions, 'restricted.cluster.groups')
    : undefined;

/** Whether a project may create and use a zone: one of those named, or below one. */
export const zoneAllowed = (restrictions: ConfigMap, zone: string): boolean =>
  !isRestrictedProject(restrictions) ||
  listed(restrictions, 'restricted.networks.zones').some((allowed) => zone === allowed || zone.endsWith(`.${allowed}`));

/** Some volatile keys say nothing that the daemon relies on, or users choose them by other ways as well. */
function isHarmlessVolatile(key: string): boolean {
  const rule = instanceConfigKey(key)?.check;
  return rule !== undefined && rule.guard === undefined;
}

/**
 * Volatile keys are the daemon's notes to itself: who may write them can make it do things. In restricted projects they are
 * left to it unless low-level keys are allowed.
 * @returns Keys of `next` that must not be set to what they are there.
 */
export function forbiddenVolatile(
  restrictions: ConfigMap,
  type: 'container' | 'virtual-machine',
  current: ConfigMap,
  next: ConfigMap,
): string[] {
  if (!isRestrictedProject(restrictions)) return [];
  if (restriction(restrictions, `restricted.${type}s.lowlevel`) === 'allow') return [];
  return Object.keys(next)
    .filter((key) => key.startsWith('volatile.') && !isHarmlessVolatile(key) && current[key] !== next[key])
    .sort();
}
