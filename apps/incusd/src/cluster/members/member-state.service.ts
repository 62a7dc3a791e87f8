import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import type { ClusterMemberState, ClusterMemberSysInfo } from '@incus/api/cluster/cluster.js';
import type { StoragePoolState } from '@incus/api/storage/storage-pool.js';
import { getNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { readFile } from '@incus/drivers/host/lanes/files.js';
import { PoolMounts } from '../../storage/pools/pool-mounts.js';
import { StoragePoolsService } from '../../storage/pools/storage-pools.service.js';
import { StoreOf } from '../../core/store.port.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { ifAnswering } from '../../core/stalls.js';

/** `GET /1.0/cluster/members/{name}/state`. */
@Injectable()
export class MemberStateService {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(StoragePoolsService) private readonly pools: StoragePoolsService,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
  ) {}

  async get(name: string): Promise<ClusterMemberState> {
    // A standalone server answers to its name in its own database.
    const node = await this.store.read((view) => getNode(view, name));
    // The router forwards requests to the named member, which may have been renamed since.
    if (node.id !== this.thisMember.id) throw new Fault('unavailable', `This server is not member ${JSON.stringify(name)}`);
    const usable = this.mounts.names.filter((pool) => this.mounts.isUsable(pool));
    const states = await Promise.all(usable.map((pool) => this.poolState(pool)));
    return { sysinfo: await systemInfo(), storage_pools: Object.fromEntries(states.flat()) };
  }

  /** Empty for a pool whose servers do not answer. */
  private async poolState(pool: string): Promise<[string, StoragePoolState][]> {
    try {
      const state = await ifAnswering({ pool }, () => this.pools.resources(pool));
      return state === undefined ? [] : [[pool, state]];
    } catch (error) {
      if (error instanceof Fault && error.kind === 'unavailable') return [];
      throw error;
    }
  }
}

/** The values of `sysinfo(2)`, read from `/proc`. */
async function systemInfo(): Promise<ClusterMemberSysInfo> {
  const [uptime, load, memory] = await Promise.all(['uptime', 'loadavg', 'meminfo'].map((name) => readFile(`/proc/${name}`, 'utf8')));
  const bytes = (key: string): number => Number(new RegExp(`^${key}:\\s+(\\d+) kB$`, 'm').exec(memory ?? '')?.[1] ?? '0') * 1024;
  const [one, five, fifteen, processes] = (load ?? '').split(' ');
  return {
    uptime: Math.floor(Number((uptime ?? '0').split(' ')[0])),
    load_averages: [Number(one), Number(five), Number(fifteen)],
    total_ram: bytes('MemTotal'),
    free_ram: bytes('MemFree'),
    shared_ram: bytes('Shmem'),
    buffered_ram: bytes('Buffers'),
    total_swap: bytes('SwapTotal'),
    free_swap: bytes('SwapFree'),
    processes: Number((processes ?? '/0').split('/')[1]),
  };
}
