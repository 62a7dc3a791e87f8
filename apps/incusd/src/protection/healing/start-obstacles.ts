import { relative } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { publicMessageOf } from '@incus/base/fault.js';
import { isCephfsDisk, isTmpfsDisk } from '@incus/api/devices/devices.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isFalse, isTrue, quote } from '@incus/api/values/go-text.js';
import { type InstanceRecord, listInstancesByIds } from '@incus/db/repositories/instances/instances.repository.js';
import { findReplica } from '@incus/db/repositories/replication/replicas.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { planReplication } from '@incus/db/repositories/replication/replication-plans.js';
import { unlessLate } from '@incus/drivers/host/lanes/unless-late.js';
import { isPresent } from '@incus/drivers/host/lanes/files.js';
import { isHostDataDisk } from '@incus/api/server/stack.js';
import { allowedDiskParent } from '@incus/api/projects/project-restrictions.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { lacksDirectory } from '@incus/drivers/instance/lxc/volume-directories.js';
import { DriverFactsService } from '../../instances/drivers/driver-facts.service.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { VolumeTrees } from '../replication/core/volume-trees.js';
import { PoolMounts } from '../../storage/pools/pool-mounts.js';
import { StoreOf } from '../../core/store.port.js';
import { SLICE, SlicedRead, slicesOf } from '../../core/sliced-read.js';
import { KnownPaths } from '../../instances/lifecycle/start/known-paths.js';

const DATA_ADVICE = 'Put its data there, or use a volume';

/** A start would create its directory empty. */
const needsContent = (disk: ConfigMap): boolean => isHostDataDisk(disk) && isTrue(disk['source.create']) && !isFalse(disk['attached']);

export const createsDirectories = ({ expandedDevices }: InstanceRecord): boolean => Object.values(expandedDevices).some(needsContent);

/** The path on the host that a device cannot do without. */
function hostPathOf(device: ConfigMap): string | undefined {
  const { type = '', source = '', path = '', parent = '' } = device;
  if (isTrue(device['source.create'])) return needsContent(device) ? source : undefined;
  if (isFalse(device['required']) || isFalse(device['attached']) || device['optional'] === 'true') return undefined;
  if (type === 'disk')
    return source.startsWith('/') && !device['pool'] && !isCephfsDisk(device) && !isTmpfsDisk(device) ? source : undefined;
  if (type === 'unix-char' || type === 'unix-block') return device['major'] ? undefined : source || path;
  if (type === 'pci') return `/sys/bus/pci/devices/${device['address']}`;
  return type === 'nic' && parent !== '' && !device['network'] && !device['vlan'] ? `/sys/class/net/${parent}` : undefined;
}

export const needsHostPaths = ({ expandedDevices }: InstanceRecord): boolean =>
  Object.values(expandedDevices).some((device) => hostPathOf(device) !== undefined);

/** Tells nothing about what is outside the allowed paths, or behind a link in them. A start creates no directory there. */
async function wouldCreate(restrictions: ConfigMap, source: string): Promise<boolean> {
  const parent = allowedDiskParent(restrictions, source);
  if (parent === undefined) return false;
  return parent === '' ? !(await isPresent(source)) : lacksDirectory(parent, relative(parent, source));
}

/** What the database does not know: whether this member really has what it needs to start the instances of other members. */
@Injectable()
export class StartObstacles {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(DriverFactsService) private readonly drivers: DriverFactsService,
    @Inject(KnownPaths) private readonly paths: KnownPaths,
  ) {}

  /** @param onlyData Only directories that a start would create empty count. @returns By ID, for the instances that would not start. */
  async of(ids: readonly number[], onlyData = false): Promise<Record<string, string>> {
    const found: Record<string, string> = {};
    const read = new SlicedRead(this.store);
    for (const slice of slicesOf(ids, SLICE)) {
      for (const instance of await read.collect(slice, listInstancesByIds)) {
        const obstacle = await (onlyData ? this.missingPath(instance, true) : this.obstacleOf(read, instance)).catch(publicMessageOf);
        if (obstacle !== undefined) found[instance.id] = obstacle;
      }
    }
    return found;
  }

  private async obstacleOf(read: SlicedRead, instance: InstanceRecord): Promise<string | undefined> {
    for (const { type, pool } of Object.values(instance.expandedDevices)) if (type === 'disk' && pool) this.mounts.usable(pool);
    await this.drivers.requireType(instance.type);
    return (await this.missingPath(instance, false)) ?? (await this.paths.whyMissing(instance)) ?? this.missingTree(read, instance);
  }

  private async missingPath({ project, expandedDevices }: InstanceRecord, onlyData: boolean): Promise<string | undefined> {
    const restrictions = (): ConfigMap => this.store.readNow((view) => getProject(view, project)).config;
    const isMissing = async (path: string): Promise<boolean> => (onlyData ? wouldCreate(restrictions(), path) : !(await isPresent(path)));
    for (const [name, device] of Object.entries(expandedDevices)) {
      const path = onlyData && !needsContent(device) ? undefined : hostPathOf(device);
      if (path === undefined || !(await unlessLate(path, isMissing))) continue;
      return `It lacks ${quote(path)}, which the device ${quote(name)} needs${needsContent(device) ? `. ${DATA_ADVICE}` : ''}`;
    }
    return undefined;
  }

  private async missingTree(read: SlicedRead, instance: InstanceRecord): Promise<string | undefined> {
    const rowNow = () => this.store.readNow((view) => findReplica(view, instance.id, this.thisMember.id));
    const { volumes, standIns, replicas } = read.now((view) => planReplication(view, instance, isSharedPool));
    const row = replicas.find(({ nodeId }) => nodeId === this.thisMember.id);
    if (row === undefined) return undefined;
    for (const volume of volumes) {
      const pool = this.mounts.usable(volume.pool);
      const { key, mark } = standIns.find((one) => one.replicaId === row.id && one.volume.id === volume.id)?.volume.from ?? row;
      const tree = await unlessLate(pool.spec.path, () => new VolumeTrees(pool, key, volume).find(mark));
      // An update may have replaced the copy meanwhile.
      if (tree === undefined && rowNow()?.mark === row.mark)
        return `Its replica of volume ${quote(volume.name)} is missing in pool ${quote(volume.pool)}`;
    }
    return undefined;
  }
}
