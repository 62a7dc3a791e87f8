import { isAbsolute, join } from 'node:path';
import { messageOf } from '@incus/base/fault.js';
import type { ClusterMemberConfigKey } from '@incus/api/cluster/cluster.js';
import { findNetworkType } from '@incus/drivers/network/registry.js';
import type { StorageDrivers } from '../../storage/pools/storage-drivers.js';
import type { Paths } from '../../core/config/settings.js';
import type { Examination } from '../../core/member/joining-messages.js';
import type { OwnParts } from './own-parts.js';
import { whyUnreachable } from './reachability.js';
import { listBackupRepositories } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import type { View } from '@incus/db/store/store.js';
import { existsSync } from '@incus/drivers/host/lanes/blocking.js';
import { isPresent, statfs } from '@incus/drivers/host/lanes/files.js';

/** The initial size of the cluster log. The database and one snapshot of it need space, too. */
const LOG_BYTES = 64 * 1024 * 1024;

/** @param folder The directory of the databases. */
export async function roomProblems(folder: string, { databaseBytes }: Examination): Promise<string[]> {
  const { bavail, bsize } = await statfs(folder);
  const neededBytes = LOG_BYTES + 2 * databaseBytes;
  const mebibytes = (bytes: number): string => `${Math.ceil(bytes / 1024 / 1024)} MiB`;
  if (bavail * bsize >= neededBytes) return [];
  return [`The disk of this server is too full: ${folder} has ${mebibytes(bavail * bsize)} left and needs ${mebibytes(neededBytes)}`];
}

/**
 * Why this server cannot provide the cluster's pools and networks.
 * @param given The operator's values for member-specific keys.
 */
export async function problemsHere(
  { keys, pools, networks, members }: Examination,
  given: readonly ClusterMemberConfigKey[],
  own: OwnParts,
  drivers: StorageDrivers,
): Promise<string[]> {
  const names = { 'storage-pool': new Set(pools.map(({ name }) => name)), network: new Set(networks.map(({ name }) => name)) };
  const unknown = given
    .filter(({ entity, name }) => !(names[entity as keyof typeof names] as ReadonlySet<string> | undefined)?.has(name))
    .map(({ entity, name }) => `The cluster has no ${entity === 'network' ? 'network' : 'storage pool'} ${name}`);
  const lacking = await Promise.all(
    pools.map(({ name, driver }) =>
      drivers.require(driver).then(
        () => [],
        (error: unknown) => [`This server cannot use storage pool ${name} (${driver}): ${messageOf(error)}`],
      ),
    ),
  );
  const sources: string[] = [];
  for (const { entity, key, name, value } of given) {
    const isPath = entity === 'storage-pool' && key === 'source' && isAbsolute(value);
    if (isPath && !(await isPresent(value))) sources.push(`The source ${value} of storage pool ${name} does not exist on this server`);
  }
  return [
    ...new Set(unknown),
    ...lacking.flat(),
    ...sources,
    ...given.flatMap((key) => differenceTo(own, key)),
    ...networks.flatMap(({ name, type }) => (own.has('network', name) ? [] : interfaceProblems(name, type, keys, given))),
    ...(await unreachableMembers(members)),
  ];
}

/** The daemon removes empty pool directories, so this one holds volumes that its database does not know. */
export async function lostPoolProblems(
  { dir, storagePools }: Pick<Paths, 'dir' | 'storagePools'>,
  { pools }: Examination,
  own: OwnParts,
): Promise<string[]> {
  const paths = pools
    .filter(({ name }) => !own.has('storage-pool', name))
    .flatMap(({ name }) => [join(storagePools, name), join(dir, 'disks', `${name}.img`)]);
  const found = await Promise.all(paths.map(isPresent));
  return paths
    .filter((_, at) => found[at])
    .map(
      (path) =>
        `${path} is in use, but the cluster needs it for a storage pool. It may contain volumes that are missing in the database: recover them with "incus admin recover", or delete it`,
    );
}

/** A join cannot change the source of an existing pool or network. */
function differenceTo(own: OwnParts, { entity, name, key, value }: ClusterMemberConfigKey): string[] {
  const before = own.keys.filter((one) => one.entity === entity && one.name === name);
  const isSame = before.some((one) => (one.key === key || one.key === `volatile.initial_${key}`) && one.value === value);
  if (value === '' || isSame || !own.has(entity, name)) return [];
  const what = entity === 'network' ? 'Network' : 'Storage pool';
  const present = before.find((one) => one.key === key)?.value ?? '';
  return [`${what} ${name} already exists on this server with ${key}=${present}: leave ${key} empty`];
}

/** A network with an interface of its own needs that name to be free. A network with a parent needs the parent to exist. */
function interfaceProblems(
  name: string,
  type: string,
  keys: readonly ClusterMemberConfigKey[],
  given: readonly ClusterMemberConfigKey[],
): string[] {
  const isThere = (device: string): boolean => existsSync(`/sys/class/net/${device}`);
  if (findNetworkType(type)?.capabilities.hostInterface === 'own')
    return isThere(name)
      ? [`This server already has an interface ${name}, and the cluster has a network with that name: rename the interface`]
      : [];
  const isParent = (one: ClusterMemberConfigKey): boolean => one.entity === 'network' && one.name === name && one.key === 'parent';
  if (!keys.some(isParent)) return [];
  const parent = given.find(isParent)?.value ?? '';
  if (parent === '') return [`Network ${name} needs an interface of this server: set its "parent"`];
  return isThere(parent) ? [] : [`The parent interface ${parent} of network ${name} does not exist on this server`];
}

/** Each member has one port for the API and one for the cluster log unless that is in etcd. */
async function unreachableMembers(members: Examination['members']): Promise<string[]> {
  const problems = await Promise.all(
    members.flatMap(({ name, address, raftAddress }) =>
      [address, raftAddress].filter(Boolean).map(async (each) => {
        const problem = await whyUnreachable(each);
        return problem === undefined ? [] : [`This server cannot reach member ${name} at ${each}: ${problem}`];
      }),
    ),
  );
  return problems.flat();
}

/** The server would lose its repositories with their passwords, and with its profiles perhaps every schedule. */
export const backupProblems = (view: View): string[] =>
  listBackupRepositories(view).map(
    ({ name }) =>
      `This server has the backup repository "${name}", which a join would forget: delete it here, which keeps its data, and after the join add it to the cluster and set the backups.* keys again`,
  );
