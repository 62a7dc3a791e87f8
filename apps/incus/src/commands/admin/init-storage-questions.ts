import { statfsSync, statSync } from 'node:fs';
import { spawnSync } from 'node:child_process';
import type { InitPreseed } from '@incus/api/server/init.js';
import type { Server } from '@incus/api/server/server.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { path } from '@incus/client/incus-client.js';
import { askBool, askChoice, askText } from '../../input/ask.js';
import { findProgram } from '../../input/find-program.js';
import { quoted } from '../../output/go-text.js';
import { print, printLine } from '../../output/stdio.js';
import type { PoolScope } from './local-daemon.js';
import { backingFileSystem, storageDrivers, varPath } from './local-daemon.js';
import { ifFound } from '../../cli/if-found.js';

type Config = Record<string, string>;

/** Asks about one new pool; scopes are those of clusters, where pools are named after them. */
export async function askStoragePool(preseed: InitPreseed, client: IncusClient, server: Server, scope: PoolScope): Promise<void> {
  const drivers = storageDrivers(server, scope);
  if (drivers.length === 0) throw new Error(scope === '' ? 'No  storage backends available' : 'No storage backends available');
  const name = await askName(client, scope);
  const { devices } = preseed.profiles[0]!;
  devices['root'] ??= { type: 'disk', path: '/', pool: name };
  const driver = drivers.length > 1 ? askDriver(drivers, scope) : drivers[0]!;
  const config = askSource(driver, name);
  if (driver === 'lvm') askThinPool(config);
  preseed.storage_pools.push({ name, driver, config, description: '' });
}

async function askName(client: IncusClient, scope: PoolScope): Promise<string> {
  for (;;) {
    const name = scope === '' ? askText('Name of the new storage pool [default=default]: ', 'default') : scope;
    const taken = (await ifFound(client.get(path`/1.0/storage-pools/${name}`))) !== undefined;
    if (!taken) return name;
    if (scope !== '') throw new Error(`The ${scope} storage pool already exists`);
    printLine(`The requested storage pool "${name}" already exists. Please choose another name.`);
  }
}

function askDriver(drivers: readonly string[], scope: PoolScope): string {
  let preferred = ['zfs', 'btrfs'].find((name) => drivers.includes(name)) ?? 'dir';
  if (backingFileSystem() === 'btrfs' && drivers.includes('btrfs')) preferred = 'btrfs';
  if (scope === 'remote') preferred = drivers.includes('ceph') ? 'ceph' : drivers[0]!;
  return askChoice(`Name of the storage backend to use (${drivers.join(', ')}) [default=${preferred}]: `, drivers, preferred);
}

/** The pool's configuration, by driver. */
function askSource(driver: string, pool: string): Config {
  if (driver === 'dir') {
    const question = `Where should this storage pool store its data? [default=${varPath('storage-pools', pool)}]: `;
    const source = askText(question, '', () => undefined);
    return source === '' ? {} : { source };
  }
  const backing = backingFileSystem();
  if (driver === 'btrfs' && backing === 'btrfs') {
    const question = `Would you like to create a new btrfs subvolume under ${varPath()}? (yes/no) [default=yes]: `;
    if (askBool(question, 'yes')) return { source: varPath('storage-pools', pool) };
  }
  if (driver === 'zfs' && backing === 'zfs' && hasRpool()) {
    if (askBool('Would you like to create a new zfs dataset under rpool/incus? (yes/no) [default=yes]: ', 'yes'))
      return { source: 'rpool/incus' };
  }
  const create = askBool(`Create a new ${driver.toUpperCase()} pool? (yes/no) [default=yes]: `, 'yes');
  return create ? askNewPool(driver) : askExistingPool(driver);
}

/** Ubuntu installs on ZFS into a pool of that name. */
function hasRpool(): boolean {
  const { stdout } = spawnSync('zpool', ['get', '-H', '-o', 'value', 'name', 'rpool'], { encoding: 'utf8' });
  return (stdout ?? '').trim() === 'rpool';
}

function askNewPool(driver: string): Config {
  switch (driver) {
    case 'ceph':
      return {
        'ceph.cluster_name': askText('Name of the existing CEPH cluster [default=ceph]: ', 'ceph'),
        'ceph.osd.pool_name': askText('Name of the OSD storage pool [default=incus]: ', 'incus'),
        'ceph.osd.pg_num': askText('Number of placement groups [default=32]: ', '32'),
      };
    case 'cephfs':
      return {
        'cephfs.cluster_name': askText('Name of the existing CEPHfs cluster [default=ceph]: ', 'ceph'),
        source: askText('Name of the CEPHfs volume: '),
      };
    case 'lvmcluster':
      return { source: askText('Name of the shared LVM volume group: ') };
    default:
      return askBlockDevice() ?? { size: askLoopSize() };
  }
}

function askBlockDevice(): Config | undefined {
  const question = 'Would you like to use an existing empty block device (e.g. a disk or partition)? (yes/no) [default=no]: ';
  if (!askBool(question, 'no')) return undefined;
  const source = askText('Path to the existing block device: ', '', (text) => {
    if (!statSync(text, { throwIfNoEntry: false })?.isBlockDevice()) throw new Error(`${quoted(text)} is not a block device`);
  });
  return { source };
}

/** A fifth of the disk, but neither tiny nor greedy. */
function askLoopSize(): string {
  const { bsize, blocks } = statfsSync(varPath());
  const size = Math.min(30, Math.max(5, Math.floor(Math.floor((bsize * blocks) / 1024 ** 3) / 5)));
  const question = `Size in GiB of the new loop device (1GiB minimum) [default=${size}GiB]: `;
  const answer = askText(question, `${size}GiB`, (text) => {
    const number = text.split('GiB')[0]!;
    if (!/^[-+]?\d+$/.test(number)) throw new Error(`strconv.ParseInt: parsing ${quoted(number)}: invalid syntax`);
    if (Number(number) < 1) throw new Error('Minimum size is 1GiB');
  });
  return answer.endsWith('GiB') ? answer : `${answer}GiB`;
}

function askExistingPool(driver: string): Config {
  if (driver !== 'ceph') return { source: askText(`Name of the existing ${driver.toUpperCase()} pool or dataset: `) };
  const cluster = askText('Name of the existing CEPH cluster [default=ceph]: ', 'ceph');
  const source = askText('Name of the existing OSD storage pool [default=incus]: ', 'incus');
  return { 'ceph.cluster_name': cluster, source, 'ceph.osd.pool_name': source };
}

function askThinPool(config: Config): void {
  if (findProgram('thin_check') !== undefined) return;
  print(`
The LVM tools for thin provisioning are not installed. Without thin
provisioning, instances and snapshots need more disk space and take longer to
create, and the pool cannot be overcommitted.

To use it, stop here, install "thin_check" in your PATH and run
"incus admin init" again.

`);
  if (!askBool('Do you want to continue without thin provisioning? (yes/no) [default=yes]: ', 'yes'))
    throw new Error("The LVM thin provisioning tools couldn't be found on the system");
  config['lvm.use_thinpool'] = 'false';
}
