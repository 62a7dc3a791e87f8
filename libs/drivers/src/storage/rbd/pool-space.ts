import { Fault } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import type { CephClient } from '../ceph/ceph-client.js';
import type { PoolResources } from '../contract/pools.js';

/** The question to the monitors comes after a wait, and must not prolong it much. */
const MONITOR_MS = 5_000;

/** The usage of an OSD pool, within its quotas. Its objects count as inodes. */
export async function spaceOf(client: CephClient, name: string): Promise<PoolResources> {
  type Stats = Record<'stored' | 'max_avail' | 'objects', number> & Partial<Record<'quota_bytes' | 'quota_objects', number>>;
  const { pools } = await client.json<{ readonly pools: readonly { readonly name: string; readonly stats: Stats }[] }>('ceph', [
    'df',
    'detail',
  ]);
  const stats = pools.find((one) => one.name === name)?.stats;
  if (stats === undefined) throw new Fault('unavailable', `"ceph df" does not report OSD pool ${quote(name)}`);
  // `bytes_used` counts each replica, and `max_avail` does not.
  const total = Math.min(stats.stored + stats.max_avail, stats.quota_bytes || Number.POSITIVE_INFINITY);
  const inodes = stats.quota_objects ? { used: stats.objects, total: stats.quota_objects } : { used: 0, total: 0 };
  // Ceph enforces a quota some seconds late.
  return { space: { used: stats.stored, total: Math.max(total, stats.stored) }, inodes };
}

/** Ceph holds writes to a full pool back instead of refusing them, so only its monitors can tell. False if they do not answer. */
export async function isAnyFull(client: CephClient, names: readonly string[]): Promise<boolean> {
  type Pools = readonly { readonly pool_name: string; readonly flags_names: string }[];
  const pools = await client.json<Pools>('ceph', ['osd', 'pool', 'ls', 'detail'], { limitMs: MONITOR_MS }).catch(() => []);
  return pools.some((pool) => names.includes(pool.pool_name) && pool.flags_names.split(',').includes('full'));
}
