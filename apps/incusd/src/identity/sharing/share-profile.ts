/** The default profile with which a colleague can launch an instance. */
import { invalid } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { SharesPost } from '@incus/api/access/sharing.js';
import { isRootDisk } from '@incus/api/devices/devices.js';
import { listed, networkAllowed, poolAllowed } from '@incus/api/projects/project-restrictions.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { parseByteSize } from '@incus/api/values/units.js';
import { hasNetwork } from '@incus/db/repositories/networks/networks.repository.js';
import { getProfileDefinition, profileExists, profileUserIds } from '@incus/db/repositories/projects/profiles.repository.js';
import { storagePoolNames } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { View } from '@incus/db/store/store.js';
import { SUBNETS_KEY } from '@incus/drivers/network/mesh/mesh-rules.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';
import { ignoredSizesText, unheldQuota } from '../../storage/pools/enforced-sizes.js';
import { OWN_NETWORK } from './share-networks.js';

export const PROFILE = 'default';

const MIB = 2 ** 20;

export interface ProfileContent {
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
}

export interface ProfilePlan {
  readonly before: ProfileContent;
  readonly after: ProfileContent;
  readonly notes: readonly string[];
  /** The project needs {@link OWN_NETWORK} first. */
  readonly addsNetwork: boolean;
}

type Device = readonly [name: string, options: ConfigMap];

const rootOf = ({ devices }: ProfileContent): Device | undefined => Object.entries(devices).find(([, device]) => isRootDisk(device));

const nicOf = ({ devices }: ProfileContent): Device | undefined => Object.entries(devices).find(([, { type }]) => type === 'nic');

/** @param project Its keys after the change. @throws Fault `invalid` */
export function planProfile(view: View, post: SharesPost, project: ConfigMap): ProfilePlan {
  const stored = profileExists(view, post.project, PROFILE) ? getProfileDefinition(view, post.project, PROFILE) : undefined;
  const before = { config: stored?.config ?? {}, devices: stored?.devices ?? {} };
  if (stored !== undefined && profileUserIds(view, stored.id).length > 0) return keepUsed(post, before);
  const model = getProfileDefinition(view, DEFAULT_PROJECT, PROFILE);
  const nic = plannedNic(view, post, project, before, model);
  const devices = Object.fromEntries([plannedRoot(view, post, project, before, model), ...(nic ? [nic] : [])]);
  return {
    before,
    after: { config: { ...defaultLimits(project), ...before.config }, devices: { ...before.devices, ...devices } },
    addsNetwork:
      isTrue(project['features.networks']) && nic?.[1]['network'] === OWN_NETWORK && !hasNetwork(view, post.project, OWN_NETWORK),
    notes: nic ? [] : ['The default profile gets no NIC, because no managed network was found for it'],
  };
}

/** In a pool that ignores sizes, a colleague could fill the disk whatever the quota says. @returns The refusal. */
export function unheldQuotaText(view: View, project: ConfigMap, profile: ProfileContent): string | undefined {
  const pool = rootOf(profile)?.[1]['pool'] ?? '';
  const key = unheldQuota(view, project, pool);
  if (key === undefined) return undefined;
  const without = key === 'limits.disk' ? '--disk none' : `--config ${key}=`;
  return `The disk quota cannot hold: ${ignoredSizesText(pool)}. Name a btrfs, zfs or lvm pool with --storage ("incus storage create sized btrfs" makes one), or let the colleague fill the disk with ${without}`;
}

/** A change of the profile would change its instances too. */
function keepUsed({ pool, network }: SharesPost, profile: ProfileContent): ProfilePlan {
  const [root, nic] = [rootOf(profile)?.[1], nicOf(profile)?.[1]];
  if ((pool !== '' && pool !== root?.['pool']) || (network !== '' && network !== nic?.['network']))
    throw invalid('Instances use the default profile, so its pool and network stay. Change them with "incus profile edit"');
  const lacks = [...(root ? [] : ['root disk']), ...(nic ? [] : ['NIC'])];
  const notes = lacks.map((what) => `The default profile has no ${what}. It stays so, because instances use it`);
  return { before: profile, after: profile, notes, addsNetwork: false };
}

function plannedRoot(view: View, post: SharesPost, project: ConfigMap, profile: ProfileContent, model: ProfileContent): Device {
  const [name, options] = rootOf(profile) ?? ['root', { type: 'disk', path: '/' }];
  const pool = post.pool || options['pool'] || rootOf(model)?.[1]['pool'];
  if (pool === undefined) throw invalid('The default profile of the server has no root disk. Name a storage pool for the project');
  if (!storagePoolNames(view).includes(pool)) throw invalid(`Storage pool ${quote(pool)} not found`, coded('missing storage pool'));
  if (!poolAllowed(project, pool)) throw invalid(`The project may not use storage pool ${quote(pool)}. Name a different one`);
  const quota = project[`limits.disk.pool.${pool}`] ?? project['limits.disk'];
  return [name, { ...(quota && { size: sizeWithin(quota, 10_240) }), ...options, pool }];
}

function plannedNic(view: View, post: SharesPost, project: ConfigMap, profile: ProfileContent, model: ProfileContent): Device | undefined {
  const present = nicOf(profile);
  if (present !== undefined && post.network === '') return present;
  const home = isTrue(project['features.networks']) ? post.project : DEFAULT_PROJECT;
  const canHaveOwn = home === post.project && listed(project, SUBNETS_KEY).length > 0;
  const usual = nicOf(model)?.[1]['network'] ?? '';
  const network = post.network || (canHaveOwn && !hasNetwork(view, home, usual) ? OWN_NETWORK : usual);
  const exists = hasNetwork(view, home, network) || (canHaveOwn && network === OWN_NETWORK);
  if (exists && networkAllowed(project, network, true))
    return [present?.[0] ?? 'eth0', { type: 'nic', name: 'eth0', ...present?.[1], network }];
  if (post.network !== '') throw invalid(`The project has no managed network ${quote(network)} that it may use`, coded('missing network'));
  return undefined;
}

/** Under a quota, each instance needs the same key. */
function defaultLimits({ 'limits.cpu': cpu, 'limits.memory': memory, 'limits.processes': processes }: ConfigMap): ConfigMap {
  return {
    ...(cpu && { 'limits.cpu': '1' }),
    ...(memory && { 'limits.memory': sizeWithin(memory, 1024) }),
    ...(processes && { 'limits.processes': String(Math.min(1000, Math.ceil(Number(processes) / 4))) }),
  };
}

/** A quarter of a quota, so that several instances fit. */
function sizeWithin(quota: string, mibMax: number): string {
  const mib = Math.min(mibMax, Math.ceil(parseByteSize(quota) / 4 / MIB));
  return mib % 1024 === 0 ? `${mib / 1024}GiB` : `${mib}MiB`;
}
