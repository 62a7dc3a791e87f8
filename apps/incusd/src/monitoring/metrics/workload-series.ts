import type { PoolFacts, WorkloadFacts } from '../../core/member/member-facts.js';
import { gaugeText, type Sample, seriesText } from './exposition.js';

type Measured = Extract<PoolFacts['usage'], { readonly state: 'done' }>['value'];

/** The facts of `incus cluster health` about the objects on this member. The two series in bytes are those of Incus 7.0.2. */
export function workloadSeries({ pools, failures, instances, snapshots }: WorkloadFacts): string {
  const ofPools = (value: (usage: Measured) => number): Sample[] =>
    pools.flatMap(({ driver, name: pool, usage }): Sample[] => (usage.state === 'done' ? [[{ driver, pool }, value(usage.value)]] : []));
  return [
    gaugeText(
      'incus_storage_pool_up',
      '1 if a storage pool is mounted and reports its usage in time, else 0.',
      pools.flatMap(({ driver, name: pool, usage }): Sample[] =>
        usage.state === 'queued' ? [] : [[{ driver, pool }, usage.state === 'done']],
      ),
    ),
    gaugeText(
      'incus_storage_pool_used_bytes',
      'The used space in bytes on a storage pool.',
      ofPools(({ space }) => space.used),
    ),
    gaugeText(
      'incus_storage_pool_size_bytes',
      'The total space in bytes on a storage pool.',
      ofPools(({ space }) => space.total),
    ),
    gaugeText(
      'incus_storage_pool_used_inodes',
      'The used inodes of a storage pool.',
      ofPools(({ inodes }) => inodes.used),
    ),
    gaugeText(
      'incus_storage_pool_size_inodes',
      'The inodes of a storage pool; 0 without a limit.',
      ofPools(({ inodes }) => inodes.total),
    ),
    seriesText('incus_apply_failures', 'gauge', 'Saved objects that this member could not apply to its host.', failures.length),
    seriesText('incus_instances_down', 'gauge', 'Instances of this member that should run, and are stopped or hang.', instances.length),
    seriesText('incus_snapshot_schedules', 'gauge', 'Active snapshot schedules on this member.', snapshots.scheduled),
    seriesText(
      'incus_snapshot_schedules_overdue',
      'gauge',
      'Schedules that lack the snapshot that was last due.',
      snapshots.overdue.length,
    ),
  ].join('');
}
