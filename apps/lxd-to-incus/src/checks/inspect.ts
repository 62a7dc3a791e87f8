import { realpathSync } from 'node:fs';
import { join } from 'node:path';
import { arriving } from '@incus/api/devices/device-config.js';
import { messageOf } from '@incus/base/fault.js';
import { Connection } from '@incus/db/sqlite/connection.js';
import type { View } from '@incus/db/store/store.js';
import { viewOf } from '@incus/db/store/views.js';
import { listInstances } from '@incus/db/repositories/instances/instances.repository.js';
import { listNetworks } from '@incus/db/repositories/networks/networks.repository.js';
import { listStoragePools } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { listZones } from '@incus/db/repositories/networks/network-zones.repository.js';
import { listProfiles } from '@incus/db/repositories/projects/profiles.repository.js';
import { listProjects } from '@incus/db/repositories/projects/projects.repository.js';
import { listStorageVolumes } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { PoolSpec } from '@incus/drivers/storage/contract/specs.js';
import type { StorageDriver } from '@incus/drivers/storage/driver.js';
import { isMountPoint } from '@incus/drivers/storage/block/mounted-places.js';
import type { Paths } from '@incus/incusd-app/core/config/settings.js';
import { networkDriver } from '@incus/incusd-app/networks/network-drivers.port.js';
import { checkZoneConfig } from '@incus/incusd-app/networks/zones/zone-checks.js';
import { checkProjectConfig } from '@incus/incusd-app/projects/project-config.js';
import type { Drivers } from '../host/drivers.js';
import { mountInTheWay } from '../files/file-systems.js';
import { type Finding, obstacle } from '@incus/db/takeover/finding.js';
import { idmapFindings } from './idmapped-pools.js';
import { looksLikeIso } from './lvm-names.js';
import { machineFindings } from './vm-findings.js';
import type { SourceServer } from '../host/source-server.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import { listBuckets } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import { bucketFindings } from './minio-buckets.js';

/** Storage drivers whose pools were taken over from a real server, and given back, in a test. */
const TAKEN_OVER: ReadonlySet<string> = new Set(['dir', 'btrfs', 'zfs', 'lvm', 'lvmcluster', 'ceph', 'cephfs', 'cephobject']);

/**
 * Finds obstacles with the code that validates requests, so that a feature stops being an obstacle as soon as the daemon has it.
 * @param file The converted database.
 */
export async function inspect(file: string, server: SourceServer, paths: Paths, drivers: Drivers, nodeId: number): Promise<Finding[]> {
  const taken = Connection.open(file, { readonly: true });
  try {
    const view = viewOf(taken, 1);
    const member = findNodeById(view, nodeId)?.name ?? '';
    return [
      ...(await poolFindings(view, server, paths, drivers, nodeId)),
      ...networkFindings(view, drivers, member),
      ...configFindings(view, drivers, nodeId),
      ...instanceFindings(view, drivers, nodeId),
      ...(await machineFindings(view, nodeId, drivers.agentPath)),
    ];
  } finally {
    taken.close();
  }
}

async function poolFindings(view: View, server: SourceServer, paths: Paths, { storage }: Drivers, nodeId: number): Promise<Finding[]> {
  const found: Finding[] = [];
  for (const pool of listStoragePools(view, nodeId)) {
    const about = `storage pool "${pool.name}"`;
    const advice = 'Move its volumes to another pool, or copy the instances over the network';
    if (!TAKEN_OVER.has(pool.driver)) {
      found.push(obstacle(about, `pools of the driver "${pool.driver}" are not taken over yet`, advice));
      continue;
    }
    try {
      (await storage.require(pool.driver)).pools.validate(pool.config);
    } catch (error) {
      found.push(obstacle(about, messageOf(error), advice));
      continue;
    }
    const from = join(realpathSync(server.dir), 'storage-pools', pool.name);
    const source = pool.config['source'] ?? '';
    const isInside = source === join(paths.storagePools, pool.name);
    if (isInside && (await isMountPoint(from))) found.push(mountInTheWay(from));
    const driver = await storage.require(pool.driver);
    // A source that has stopped, or is in a snap, shows nothing at the pool's own path.
    const path = pool.driver === 'dir' && !isInside && source !== '' ? source : from;
    found.push(...(await idmapFindings(view, { ...pool, path }, driver.version, nodeId, paths.sidecar)));
    found.push(...volumeFindings(view, pool, driver, nodeId));
    // The conversion of the database has refused all buckets of other sources.
    const isOlder = server.kind === 'lxd' || Number.parseInt(server.version, 10) < 7;
    if (!isOlder) found.push(...bucketFindings({ driver, spec: { ...pool, path } }, listBuckets(view, { pool: pool.name, nodeId })));
  }
  return found;
}

/** An obstacle if the check throws. */
function refusalOf(about: string, check: () => void): Finding[] {
  try {
    check();
    return [];
  } catch (error) {
    return [obstacle(about, messageOf(error), 'Change or delete it on the source')];
  }
}

const named = (noun: string, name: string, project: string): string =>
  `${noun} "${name}"${project === 'default' ? '' : ` of project "${project}"`}`;

function volumeFindings(view: View, pool: Pick<PoolSpec, 'name' | 'driver'>, driver: StorageDriver, nodeId: number): Finding[] {
  return listStorageVolumes(view, pool.name).flatMap((volume) => {
    const { name, project, type, contentType, config, nodeId: owner = nodeId } = volume;
    if (owner !== nodeId || type === 'image') return [];
    const about = named('volume', `${pool.name}/${name}`, project);
    return [
      ...(pool.driver.startsWith('lvm') && looksLikeIso(volume)
        ? [obstacle(about, 'would be mistaken for a volume of type "iso"', 'Rename it on the source')]
        : []),
      // Old versions of LXD noted the size of a root disk in its volume, too.
      ...refusalOf(about, () => driver.volumes.validate(type, type === 'custom' ? config : { ...config, size: '' }, name, contentType)),
    ];
  });
}

function networkFindings(view: View, { networks }: Drivers, member: string): Finding[] {
  return listNetworks(view, member, undefined).flatMap(({ name, type, config }) => {
    const about = `network "${name}"`;
    if (config['bridge.mode'] === 'fan')
      return [obstacle(about, 'is a fan bridge, which Incus removed', 'Replace it with a network of OVN, or a bridge with "tunnel.*"')];
    return refusalOf(about, () => networkDriver(networks, type).validate(name, config));
  });
}

/** An unknown key, such as a project restriction, would have no effect and would make every later change invalid. */
function configFindings(view: View, { checks }: Drivers, nodeId: number): Finding[] {
  const pools = listStoragePools(view, nodeId).map(({ name }) => name);
  return [
    ...listProjects(view).flatMap(({ name, config }) => refusalOf(`project "${name}"`, () => checkProjectConfig(config, pools))),
    ...listProfiles(view, undefined).flatMap(({ name, project, config, devices }) =>
      refusalOf(named('profile', name, project), () => checks(view).profile({ config, devices }, project, { devices: arriving(devices) })),
    ),
    ...listZones(view, undefined).flatMap(({ name, config }) => refusalOf(`network zone "${name}"`, () => checkZoneConfig(config))),
  ];
}

function instanceFindings(view: View, { checks }: Drivers, nodeId: number): Finding[] {
  return listInstances(view, undefined).flatMap((instance) => {
    if (instance.nodeId !== nodeId) return [];
    const { name, project, type, config, devices, expandedConfig, expandedDevices } = instance;
    const about = named('instance', name, project);
    if (instance.stateful && type === 'container')
      return [obstacle(about, 'has saved state that only the source can read', 'Start it there')];
    return refusalOf(about, () => {
      const layers = { name, own: { config, devices }, expanded: { config: expandedConfig, devices: expandedDevices } };
      checks(view).instance(type, layers, project, { devices: arriving(expandedDevices) });
    });
  });
}
