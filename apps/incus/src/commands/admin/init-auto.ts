import { existsSync, statfsSync } from 'node:fs';
import type { InitNetworksProjectPost, InitPreseed } from '@incus/api/server/init.js';
import type { Network } from '@incus/api/networks/network.js';
import type { Profile } from '@incus/api/projects/profile.js';
import { MANAGE_FIREWALLS } from '@incus/api/server/other-firewalls.js';
import type { Server } from '@incus/api/server/server.js';
import type { StoragePoolsPost } from '@incus/api/storage/storage-pool.js';
import { messageOf } from '@incus/base/fault.js';
import { joinHostPort, withoutBrackets } from '@incus/base/host-port.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import type { InitFlags } from './init-flags.js';
import { backingFileSystem, storageDrivers, varPath } from './local-daemon.js';
import { HTTPS_PORT } from './network-address.js';
import { ifFound } from '../../cli/if-found.js';
import { printWarning } from '../../output/stdio.js';

type NewNetwork = Readonly<Record<'name' | 'type', string>>;
type Devices = Record<string, Record<string, string>>;

/**
 * What `--auto` and `--minimal` set up: a storage pool, a bridge and both in the default profile, where absent.
 * `--minimal` creates its pool at once.
 * @param kind Of the network, in place of the bridge.
 */
export async function preseedOfFlags(client: IncusClient, server: Server, flags: InitFlags, kind?: NewNetwork): Promise<InitPreseed> {
  checkStorageFlags(server, flags);
  if (flags['network-address'] === '' && flags['network-port'] !== -1)
    throw new Error("--network-port can't be used without --network-address");
  const pools = (await retrieve('storage pools', client.get<string[] | null>('/1.0/storage-pools'))) ?? [];
  const askedForStorage =
    flags['storage-backend'] !== '' ||
    flags['storage-create-device'] !== '' ||
    flags['storage-create-loop'] !== -1 ||
    flags['storage-pool'] !== '';
  if (pools.length > 0 && askedForStorage) throw new Error('Storage has already been configured');
  const devices: Devices = {};
  const pool = pools.length === 0 ? await firstPool(client, server, flags) : undefined;
  // An earlier `--minimal` may have failed after it had created its pool.
  const isResumed = flags.minimal && pools.join() === '/1.0/storage-pools/default' && !(await hasDevice(client, 'disk'));
  if (pool !== undefined || isResumed) devices['root'] = { type: 'disk', path: '/', pool: pool?.name ?? 'default' };
  const network = (await needsNetwork(client)) ? newNetwork(kind ?? freeBridge()) : undefined;
  if (network !== undefined) devices['eth0'] = { type: 'nic', network: network.name, name: 'eth0' };
  const profile = { config: {}, description: '', devices, name: 'default', Project: 'default' };
  const config: Record<string, string> = flags['manage-firewalls'] ? { [MANAGE_FIREWALLS]: 'true' } : {};
  if (flags['network-address'] !== '') {
    const port = flags['network-port'] === -1 ? HTTPS_PORT : flags['network-port'];
    config['core.https_address'] = joinHostPort(withoutBrackets(flags['network-address']), port);
  }
  return {
    config,
    networks: network === undefined ? [] : [network],
    storage_pools: pool === undefined ? [] : [pool],
    storage_volumes: [],
    profiles: Object.keys(devices).length === 0 ? [] : [profile],
    projects: [],
    cluster: null,
  };
}

async function retrieve<T>(what: string, request: Promise<{ value: T }>): Promise<T> {
  try {
    return (await request).value;
  } catch (error) {
    throw new Error(`Failed to retrieve list of ${what}: ${messageOf(error)}`, { cause: error });
  }
}

function checkStorageFlags(server: Server, flags: InitFlags): void {
  const backend = flags['storage-backend'];
  if (backend !== '' && !['dir', 'btrfs', 'lvm', 'zfs'].includes(backend))
    throw new Error(`The requested backend '${backend}' isn't supported by init`);
  if (backend !== '' && !storageDrivers(server, '').includes(backend))
    throw new Error(`The requested backend '${backend}' isn't available on your system (missing tools)`);
  const [device, loop, pool] = [flags['storage-create-device'], flags['storage-create-loop'], flags['storage-pool']];
  if (backend === 'dir' || backend === '') {
    if (loop === -1 && device === '' && pool === '') return;
    throw new Error("None of --storage-pool, --storage-create-device or --storage-create-loop may be used with the 'dir' backend");
  }
  if (loop !== -1 && device !== '') throw new Error('Only one of --storage-create-device or --storage-create-loop can be specified');
}

async function firstPool(client: IncusClient, server: Server, flags: InitFlags): Promise<StoragePoolsPost> {
  const pool = poolOfFlags(server, flags);
  if (!flags.minimal || pool.driver !== 'dir' || !storageDrivers(server, 'local').includes('btrfs')) return pool;
  // Only an attempt shows whether the daemon has loop devices and may mount btrfs.
  try {
    await client.post('/1.0/storage-pools', poolPost(pool.name, 'btrfs', { size: loopSize(statfsSync(varPath())) }));
    return poolPost(pool.name, 'btrfs', {});
  } catch (error) {
    printWarning(`The storage pool is a directory, which does not enforce sizes. A btrfs pool failed: ${messageOf(error)}`);
    return pool;
  }
}

const LOOP_GIB_MIN = 5;

/** The file takes space only as it fills. A quarter of what is free stays for the database, images and logs. */
function loopSize({ bavail, bsize }: Record<'bavail' | 'bsize', number>): string {
  const gib = Math.floor((bavail * bsize * 0.75) / 1024 ** 3);
  if (gib < LOOP_GIB_MIN) throw new Error(`The disk has no room for ${LOOP_GIB_MIN} GiB`);
  return `${gib}GiB`;
}

function poolOfFlags(server: Server, flags: InitFlags): StoragePoolsPost {
  const [device, loop, pool] = [flags['storage-create-device'], flags['storage-create-loop'], flags['storage-pool']];
  const onBtrfs = flags['storage-backend'] === '' && backingFileSystem() === 'btrfs' && storageDrivers(server, 'local').includes('btrfs');
  // On btrfs, a subvolume of the daemon's own directory is the better choice.
  if (onBtrfs) return poolPost('default', 'btrfs', { source: varPath('storage-pools', 'default') });
  const driver = flags['storage-backend'] || 'dir';
  const newName = pool !== '' && (device !== '' || loop !== -1) ? pool : 'default';
  if (device !== '') return poolPost(newName, driver, { source: device });
  if (loop > 0) return poolPost(newName, driver, { size: `${loop}GiB` });
  return poolPost(newName, driver, { source: pool });
}

const poolPost = (name: string, driver: string, config: Record<string, string>): StoragePoolsPost => ({
  name,
  driver,
  config,
  description: '',
});

/** Not where there is a managed network already, or where the default profile has a NIC. */
async function needsNetwork(client: IncusClient): Promise<boolean> {
  const networks = (await retrieve('networks', client.get<Network[] | null>('/1.0/networks', { query: { recursion: 1 } }))) ?? [];
  return !networks.some((network) => network.managed) && !(await hasDevice(client, 'nic'));
}

/** In the default profile. */
async function hasDevice(client: IncusClient, type: string): Promise<boolean> {
  const profile = await ifFound(client.get<Profile>('/1.0/profiles/default'));
  return Object.values(profile?.value.devices ?? {}).some((device) => device['type'] === type);
}

const newNetwork = ({ name, type }: NewNetwork): InitNetworksProjectPost => ({
  config: {},
  description: '',
  name,
  type,
  Project: 'default',
});

function freeBridge(): NewNetwork {
  let index = 0;
  while (existsSync(`/sys/class/net/incusbr${index}`)) index++;
  return { name: `incusbr${index}`, type: '' };
}
