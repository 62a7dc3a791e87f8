import { Fault, invalid, messageOf } from '@incus/base/fault.js';
import { because, type RefusalDetail } from '@incus/base/refusal.js';
import { shellCommand } from '@incus/base/shell-command.js';

import type { ConfigMap, DevicesMap } from '../values/config-map.js';
import { isCpuTopology } from '../values/cpu-topology.js';
import { parseInteger, quote } from '../values/go-text.js';
import { cpuCount, parseCpuLimit } from '../instances/instance-limits.js';
import type { ProjectStateResource } from './project.js';
import { formatByteSizeIec, parseByteSize } from '../values/units.js';
import { hostSideOf } from '../devices/proxy-device.js';
import { queryEscape } from '../values/go-url.js';
import { overQuota, type Quota } from './project-remedies.js';
import { ROUTES_KEY, routesOf } from '../ingress/route-config.js';

/** An instance as its project counts it: configuration and devices as they are in effect, profiles included. */
export interface CountedInstance {
  readonly name: string;
  readonly type: 'container' | 'virtual-machine';
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
}

/** A custom volume or a bucket as its project counts it. */
export interface CountedVolume {
  /** Undefined: a custom volume. */
  readonly kind?: 'bucket';
  /** Undefined: it has no row yet. */
  readonly id?: number;
  readonly name: string;
  readonly pool: string;
  readonly config: ConfigMap;
}

export interface CountedProfile {
  readonly name: string;
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
}

/** Objects that count towards the limits of a project. */
export interface CountedObjects {
  readonly instances: readonly CountedInstance[];
  readonly volumes: readonly CountedVolume[];
}

/** Everything in a project that its limits and restrictions are about, as it is or as it is about to be. */
export interface ProjectContents extends CountedObjects {
  readonly project: { readonly name: string; readonly config: ConfigMap };
  /** How many further instances it has. A change that adds to no sum does not need to read them. */
  readonly unlisted?: Readonly<Record<CountedInstance['type'], number>> | undefined;
  /** Its own; those of the default project are judged where they are used. */
  readonly profiles: readonly CountedProfile[];
  /** Bytes of its images and exports, which lie in no pool. Only for a project with `limits.disk`. */
  readonly files?: { readonly images: number; readonly backups: number } | undefined;
}

/** Limits of what instances and volumes may use together. Each pool can have one of its own besides. */
const SUMS = ['limits.cpu', 'limits.disk', 'limits.memory', 'limits.processes'] as const;
const PORTS = 'limits.ports';
const ROUTES = 'limits.routes';
/** The keys of an instance that add to the usage of its project. Its devices do too. */
export const COUNTED_KEYS: readonly string[] = [...SUMS, ROUTES_KEY];
const POOL_PREFIX = 'limits.disk.pool.';
const UNLIMITED = -1;

/** Virtual machines keep their configuration beside the disk, on a volume of this size unless they say otherwise. */
const VM_STATE_SIZE = '100MiB';

/** What a limit is about, as its value is read and shown. */
const isSize = (key: string): boolean => key === 'limits.memory' || key.startsWith('limits.disk');

export const poolOfLimit = (key: string): string | undefined => (key.startsWith(POOL_PREFIX) ? key.slice(POOL_PREFIX.length) : undefined);

/** Limits of sums that are set. */
const sumsOf = (config: ConfigMap): string[] =>
  Object.entries(config)
    .filter(([key, value]) => value !== '' && ([...SUMS, PORTS, ROUTES].includes(key) || poolOfLimit(key) !== undefined))
    .map(([key]) => key)
    .sort();

/** A key that limits the project's space in the pool. */
export const diskLimitKey = (config: ConfigMap, pool: string): string | undefined =>
  ['limits.disk', `${POOL_PREFIX}${pool}`].find((key) => Boolean(config[key]));

export const hasDiskLimit = (config: ConfigMap, pool: string): boolean => diskLimitKey(config, pool) !== undefined;

export const hasCountLimits = (config: ConfigMap): boolean =>
  ['limits.instances', 'limits.containers', 'limits.virtual-machines'].some((key) => Boolean(config[key]));

export const hasLimits = (config: ConfigMap): boolean =>
  Object.entries(config).some(([key, value]) => key.startsWith('limits.') && value !== '');

/** @throws Fault `invalid`, with what the value is of in front */
function amount(key: string, value: string, owner: string): number {
  try {
    if (isSize(key)) {
      if (value.endsWith('%')) throw invalid("Value can't be a percentage");
      return parseByteSize(value);
    }
    if (key === 'limits.cpu' && isCpuTopology(value)) return cpuCount(parseCpuLimit(value)) ?? 0;
    if (key === 'limits.cpu' && /[,-]/.test(value)) throw invalid("CPUs can't be pinned if project limits are used");
    const parsed = parseInteger(value, 'int64', 'Atoi');
    if (parsed.error !== undefined) throw invalid(parsed.error);
    return Number(parsed.value);
  } catch (cause) {
    throw invalid(`Failed parsing ${quote(key)} for ${owner}: ${messageOf(cause)}`);
  }
}

/** What is asked of objects that say nothing about what they use: refusal where a limit is to be kept, nothing in reports. */
type Unset = 'refuse' | 'skip';

/** One value that adds to a sum of the project. */
interface Share {
  /** The object, as messages name it. */
  readonly owner: string;
  readonly project: string;
  readonly option: string;
  /** The device that has the option. Undefined: it is a configuration key. */
  readonly device?: string;
  readonly value: string;
}

function sharesOf({ instances, volumes }: CountedObjects, key: string, project: string): Share[] {
  const ownerOf = (kind: string, name: string): string => `${kind} ${quote(name)} in project ${quote(project)}`;
  if (key === ROUTES)
    return instances.flatMap(({ name, config }) =>
      routesOf(config).map(() => ({ project, owner: ownerOf('instance', name), option: ROUTES_KEY, value: '1' })),
    );
  if (key === PORTS)
    return instances.flatMap(({ name, devices }) =>
      Object.entries(devices).flatMap(([device, options]) =>
        (hostSideOf(options)?.ports ?? []).map(({ first, last }) => ({
          project,
          owner: ownerOf('instance', name),
          device,
          option: 'listen',
          value: String(last - first + 1),
        })),
      ),
    );
  if (!key.startsWith('limits.disk'))
    return instances.map(({ name, config }) => ({ project, owner: ownerOf('instance', name), option: key, value: config[key] ?? '' }));
  const pool = poolOfLimit(key);
  const ofInstances = instances.flatMap(({ name, type, devices }): Share[] => {
    const [device = 'root', root] = rootOf(devices) ?? [];
    if (pool !== undefined && root?.['pool'] !== pool) return [];
    const owner = ownerOf('instance', name);
    const state =
      type === 'virtual-machine' ? [{ project, owner, device, option: 'size.state', value: root?.['size.state'] || VM_STATE_SIZE }] : [];
    return [{ project, owner, device, option: 'size', value: root?.['size'] ?? '' }, ...state];
  });
  const ofVolumes = volumes
    .filter((volume) => pool === undefined || volume.pool === pool)
    .map(({ kind, name, config }) => ({
      project,
      owner: ownerOf(kind ?? 'custom volume', name),
      option: 'size',
      value: config['size'] ?? '',
    }));
  return [...ofInstances, ...ofVolumes];
}

function missingText({ owner, option }: Share): string {
  if (option !== 'size') return `${quote(option)} config, either directly or via a profile`;
  return owner.startsWith('instance') ? '"size" config set on the root device either directly or via a profile' : '"size" config set';
}

const fieldOf = ({ device, option }: Share): string => (device === undefined ? `config.${option}` : `devices.${device}.${option}`);

const EXAMPLES: Readonly<Record<string, string>> = { 'limits.cpu': '1', 'limits.memory': '1GiB', 'limits.processes': '500' };

/** For an object that does not say how much it takes of a limit. */
function limitRequired(share: Share): RefusalDetail {
  const { owner, device, option } = share;
  const setting = `${option}=${EXAMPLES[option] ?? '10GiB'}`;
  if (!owner.startsWith('instance')) return because('limit-required', fieldOf(share), { label: `Give it a size, such as ${setting}` });
  const [flag, command] =
    device === undefined
      ? [shellCommand('--config', setting), shellCommand('incus', 'profile', 'set', 'default', setting, '--project', share.project)]
      : [
          shellCommand('--device', `${device},${setting}`),
          shellCommand('incus', 'profile', 'device', 'set', 'default', device, setting, '--project', share.project),
        ];
  return because(
    'limit-required',
    fieldOf(share),
    { label: `Set ${device === undefined ? option : 'the size of the root disk'} for the instance`, flag },
    { label: 'Set it in the default profile', command, entity_url: `/1.0/profiles/default?project=${queryEscape(share.project)}` },
  );
}

/** A stored value below zero counts as zero: it must not make room for others. */
function amountOf(key: string, share: Share, unset: Unset): number {
  const { owner, value } = share;
  if (value === '') {
    if (unset === 'skip') return 0;
    throw invalid(`${owner.slice(0, 1).toUpperCase()}${owner.slice(1)} has no ${missingText(share)}`, limitRequired(share));
  }
  try {
    return Math.max(0, amount(key, value, owner));
  } catch (error) {
    if (unset === 'refuse') throw error;
    // Pinned CPUs and shares of the host's memory are no amounts: reports leave them out.
    return 0;
  }
}

const rootOf = (devices: DevicesMap): [name: string, device: ConfigMap] | undefined =>
  Object.entries(devices).find(([, device]) => device['type'] === 'disk' && device['path'] === '/' && (device['pool'] ?? '') !== '');

const sum = (shares: readonly Share[], key: string, unset: Unset): number =>
  shares.reduce((used, share) => used + amountOf(key, share, unset), 0);

const total = (contents: ProjectContents, key: string, unset: Unset): number =>
  sum(sharesOf(contents, key, contents.project.name), key, unset) + (key === 'limits.disk' ? fileBytes(contents) : 0);

const fileBytes = ({ files }: ProjectContents): number => (files === undefined ? 0 : files.images + files.backups);

/** Incus does not count buckets, so a project that was taken over may have some without a size. They must not block its other objects. */
const withSizedBuckets = (contents: ProjectContents): ProjectContents => ({
  ...contents,
  volumes: contents.volumes.filter(({ kind, config }) => kind !== 'bucket' || Boolean(config['size'])),
});

/** Zero and less mean "no limit" or "the default size" to the drivers, which is not what they would count as. */
function requirePositive(key: string, shares: readonly Share[], stored: readonly Share[]): void {
  const textOf = ({ owner, option, value }: Share): string => `${owner} ${option}=${value}`;
  const known = new Set(stored.map(textOf));
  const odd = shares.find((share) => amountOf(key, share, 'refuse') === 0 && !known.has(textOf(share)));
  if (odd === undefined) return;
  throw invalid(
    `${quote(odd.option)} of ${odd.owner} is ${quote(odd.value)}, but must be above 0 while the project has ${quote(key)}`,
    limitRequired(odd),
  );
}

const count = (contents: ProjectContents, type: CountedInstance['type']): number =>
  contents.instances.filter((instance) => instance.type === type).length + (contents.unlisted?.[type] ?? 0);

const limitOf = (config: ConfigMap, key: string): number => {
  const value = config[key] ?? '';
  return value === '' ? UNLIMITED : amount(key, value, 'the project');
};

const reachedText = ({ name, config }: ProjectContents['project'], key: string): string =>
  `Reached maximum aggregate value ${quote(config[key] ?? '')} for ${quote(key)} in project ${quote(name)}`;

const filesText = (contents: ProjectContents): string =>
  fileBytes(contents) === 0 ? '' : `, of which images and backups take ${formatByteSizeIec(fileBytes(contents), 1)}`;

const MIB = 1024 ** 2;

/** @param added What the request adds to the sum. */
function quotaOf(contents: ProjectContents, key: string, added: number): Quota {
  const needed = total(contents, key, 'skip');
  const limit = contents.project.config[key] ?? '';
  if (!isSize(key)) return { key, used: needed - added, limit, needed };
  return { key, used: formatByteSizeIec(needed - added, 1), limit, needed: `${Math.ceil(needed / MIB)}MiB` };
}

/** Whether a change takes more of something whose sum the project limits. */
export function addsToSums({ name, config }: ProjectContents['project'], before: CountedObjects, after: CountedObjects): boolean {
  return sumsOf(config).some((key) => sum(sharesOf(after, key, name), key, 'skip') > sum(sharesOf(before, key, name), key, 'skip'));
}

/**
 * Whether a project keeps its limits, with what it is about to hold.
 * @param change The objects that change. A sum that is above its limit already may stay there, but not grow.
 * @throws Fault `invalid` that names the limit
 */
export function checkLimits(contents: ProjectContents, change?: { readonly before: CountedObjects; readonly after: CountedObjects }): void {
  const { name, config } = contents.project;
  const newInstances = change === undefined ? 0 : change.after.instances.length - change.before.instances.length;
  const tooMany = (key: string, needed: number): RefusalDetail =>
    overQuota(name, { key, used: needed - newInstances, limit: limitOf(config, key), needed });
  for (const type of ['container', 'virtual-machine'] as const) {
    const limit = limitOf(config, `limits.${type}s`);
    if (limit >= 0 && count(contents, type) > limit)
      throw invalid(
        `Reached maximum number of instances of type ${quote(type)} in project ${quote(name)}`,
        tooMany(`limits.${type}s`, count(contents, type)),
      );
  }
  const limit = limitOf(config, 'limits.instances');
  const instances = count(contents, 'container') + count(contents, 'virtual-machine');
  if (limit >= 0 && instances > limit)
    throw invalid(`Reached maximum number of instances in project ${quote(name)}`, tooMany('limits.instances', instances));
  for (const key of sumsOf(config)) {
    const isAbove = total(withSizedBuckets(contents), key, 'refuse') > limitOf(config, key);
    const before = change === undefined ? [] : sharesOf(change.before, key, name);
    const after = sharesOf(change?.after ?? contents, key, name);
    requirePositive(key, after, before);
    const added = sum(after, key, 'skip') - sum(before, key, 'skip');
    if (isAbove && added > 0)
      throw invalid(
        `${reachedText(contents.project, key)}${key === 'limits.disk' ? filesText(contents) : ''}`,
        overQuota(name, quotaOf(contents, key, added), after.map(fieldOf)[0]),
      );
  }
}

const belowUsage = (key: string): RefusalDetail =>
  because('invalid-value', `config.${key}`, { label: 'Choose a higher limit, or lower the usage first' });

/**
 * Whether limits can be set to what they are about to be.
 * @param changed Keys of the project's configuration that change.
 * @throws Fault `invalid` that tells what is used
 */
export function checkNewLimits(contents: ProjectContents, changed: readonly string[]): void {
  const { name, config } = contents.project;
  const counts: readonly (readonly [string, number, string])[] = [
    ['limits.instances', contents.instances.length, 'total instances'],
    ['limits.containers', count(contents, 'container'), 'instances of type container'],
    ['limits.virtual-machines', count(contents, 'virtual-machine'), 'instances of type virtual-machine'],
  ];
  for (const [key, used, what] of counts) {
    const limit = changed.includes(key) ? limitOf(config, key) : UNLIMITED;
    if (limit >= 0 && limit < used)
      throw invalid(
        `Can't change ${quote(key)} in project ${quote(name)}: ${quote(key)} is too low: there currently are ${used} ${what} in project ${quote(name)}`,
        belowUsage(key),
      );
  }
  for (const key of sumsOf(config).filter((each) => changed.includes(each))) {
    const used = total(contents, key, 'refuse');
    if (limitOf(config, key) < used) {
      throw invalid(
        `${quote(key)} is too low: current total is ${quote(isSize(key) ? formatByteSizeIec(used, 1) : String(used))}`,
        belowUsage(key),
      );
    }
  }
}

/** What a project uses and may use. @param networks How many networks it has. */
export function projectResources(contents: ProjectContents, networks: number): Record<string, ProjectStateResource> {
  const { config } = contents.project;
  const summed = (key: string): ProjectStateResource => ({ Limit: limitOf(config, key), Usage: total(contents, key, 'skip') });
  const counted = (key: string, used: number): ProjectStateResource => ({ Limit: limitOf(config, key), Usage: used });
  const pools = Object.keys(config)
    .sort()
    .flatMap((key): [string, ProjectStateResource][] => {
      const pool = poolOfLimit(key);
      return pool !== undefined && limitOf(config, key) > 0 ? [[`disk.${pool}`, summed(key)]] : [];
    });
  const all: readonly (readonly [string, ProjectStateResource])[] = [
    ...SUMS.map((key) => [key.slice('limits.'.length), summed(key)] as const),
    ['containers', counted('limits.containers', count(contents, 'container'))],
    ['virtual-machines', counted('limits.virtual-machines', count(contents, 'virtual-machine'))],
    ['instances', counted('limits.instances', contents.instances.length)],
    ['networks', counted('limits.networks', networks)],
    ...pools,
    ...(config[PORTS] ? [['ports', summed(PORTS)] as const] : []),
    ...(config[ROUTES] ? [['routes', summed(ROUTES)] as const] : []),
    // Parts of `disk`. Clients show them like pools, whose names have no space.
    ...Object.entries(contents.files ?? {}).map(([kind, bytes]) => [`disk.stored ${kind}`, counted('limits.disk', bytes)] as const),
  ];
  return Object.fromEntries([...all].sort(([a], [b]) => (a < b ? -1 : 1)));
}

/** What `limits.disk` leaves for images, exports and uploads. Undefined: no limit. */
export function diskBytesLeft(contents: ProjectContents): number | undefined {
  const limit = limitOf(contents.project.config, 'limits.disk');
  return limit < 0 ? undefined : Math.max(0, limit - total(contents, 'limits.disk', 'skip'));
}

/** In the `detail` of a Fault: `limits.disk` leaves too little for a file. */
export const NO_ROOM = { lacksRoom: true } as const;

export const noRoomForFiles = (project: ProjectContents['project'], bytesLeft: number): Fault =>
  new Fault(
    'invalid',
    `${reachedText(project, 'limits.disk')}: the files need more than the ${formatByteSizeIec(bytesLeft, 1)} that are left. Wait for other uploads, delete images or backups, or raise the limit`,
    {
      ...NO_ROOM,
      ...overQuota(project.name, {
        key: 'limits.disk',
        used: formatByteSizeIec(limitOf(project.config, 'limits.disk') - bytesLeft, 1),
        limit: project.config['limits.disk'] ?? '',
      }),
    },
  );
