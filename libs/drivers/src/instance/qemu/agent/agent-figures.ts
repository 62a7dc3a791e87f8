import { z } from 'zod';
import { integer, list, mapOf, type Shape, struct, structOrNull, text } from '@incus/api/values/go-json.schema.js';
import type { InstanceState, InstanceStateNetwork, InstanceStateNetworkAddress } from '@incus/api/instances/instance-state.js';
import type { InstanceFigures } from '../../capabilities/measuring.js';

const number: z.ZodType<number> = z
  .number()
  .nullish()
  .transform((value) => value ?? 0);

const fields = <K extends string>(schema: z.ZodType<number>, names: readonly K[]): Record<K, z.ZodType<number>> =>
  Object.fromEntries(names.map((name) => [name, schema])) as Record<K, z.ZodType<number>>;
const numbers = <K extends string>(...names: readonly K[]): Record<K, z.ZodType<number>> => fields(number, names);
const integers = <K extends string>(...names: readonly K[]): Record<K, z.ZodType<number>> => fields(integer, names);

/** The part of the state that the agent knows. Other fields are missing or hold only inside the guest, such as process id 1. */
export type GuestState = Pick<InstanceState, 'memory' | 'network' | 'processes' | 'os_info'>;

const networkFields = {
  addresses: list(struct<InstanceStateNetworkAddress>({ family: text, address: text, netmask: text, scope: text })),
  counters: struct({
    ...integers('bytes_received', 'bytes_sent', 'packets_received', 'packets_sent', 'errors_received', 'errors_sent'),
    ...integers('packets_dropped_outbound', 'packets_dropped_inbound'),
  }),
  ...{ hwaddr: text, host_name: text, mtu: integer, state: text, type: text },
} satisfies Shape<InstanceStateNetwork>;

/** The response to `GET /1.0/state`. */
export const StateSchema = struct<GuestState>({
  memory: struct(integers('usage', 'usage_peak', 'total', 'swap_usage', 'swap_usage_peak')),
  network: mapOf(struct<InstanceStateNetwork>(networkFields)),
  processes: integer,
  os_info: structOrNull({ os: text, os_version: text, kernel_version: text, hostname: text, fqdn: text }),
});

/** The same response, of which only the memory in use is read. */
export const MemoryUsageSchema = struct({ memory: struct(integers('usage')) });

/** CPU time by mode. */
const MODES = ['user', 'nice', 'system', 'idle', 'iowait', 'irq', 'softirq', 'steal'] as const;

/** The Incus name of each metric, and the agent's field for it. */
const MEMORY = {
  Active_anon: 'memory_active_anon_bytes',
  Active_file: 'memory_active_file_bytes',
  Active: 'memory_active_bytes',
  Cached: 'memory_cached_bytes',
  Dirty: 'memory_dirty_bytes',
  HugepagesFree: 'memory_hugepages_free_bytes',
  HugepagesTotal: 'memory_hugepages_total_bytes',
  Inactive_anon: 'memory_inactive_anon_bytes',
  Inactive_file: 'memory_inactive_file_bytes',
  Inactive: 'memory_inactive_bytes',
  Mapped: 'memory_mapped_bytes',
  MemAvailable: 'memory_mem_available_bytes',
  MemFree: 'memory_mem_free_bytes',
  MemTotal: 'memory_mem_total_bytes',
  RSS: 'memory_rss_bytes',
  Shmem: 'memory_shmem_bytes',
  Swap: 'memory_swap_bytes',
  Unevictable: 'memory_unevictable_bytes',
  Writeback: 'memory_writeback_bytes',
} as const;

/** The response to `GET /1.0/metrics`. */
export const FiguresSchema = struct({
  cpu_seconds_total: list(struct({ cpu: text, ...numbers(...MODES.map((mode) => `cpu_seconds_${mode}` as const)) })),
  disk: list(
    struct({ device: text, ...numbers('disk_read_bytes', 'disk_reads_completed', 'disk_written_bytes', 'disk_writes_completed') }),
  ),
  filesystem: list(
    struct({
      ...{ device: text, mountpoint: text, fstype: text },
      ...numbers('filesystem_avail_bytes', 'filesystem_free_bytes', 'filesystem_size_bytes'),
    }),
  ),
  memory: struct(numbers(...Object.values(MEMORY), 'memory_oom_kills')),
  network: list(
    struct({
      device: text,
      ...numbers('network_receive_bytes', 'network_receive_drop', 'network_receive_errs', 'network_receive_packets'),
      ...numbers('network_transmit_bytes', 'network_transmit_drop', 'network_transmit_errs', 'network_transmit_packets'),
    }),
  ),
  ...numbers('cpus', 'procs_total', 'boot_time_seconds', 'time_seconds'),
});

export function figuresOf(found: z.infer<typeof FiguresSchema>): InstanceFigures {
  return {
    // Older agents do not count them.
    cpus: found.cpus === 0 ? found.cpu_seconds_total.length : found.cpus,
    cpuSeconds: found.cpu_seconds_total.flatMap((seconds) =>
      MODES.map((mode) => ({ cpu: seconds.cpu.replace(/^cpu/, ''), mode, seconds: seconds[`cpu_seconds_${mode}`] })),
    ),
    memoryBytes: Object.fromEntries(Object.entries(MEMORY).map(([name, field]) => [name, found.memory[field]])),
    oomKills: found.memory.memory_oom_kills,
    disks: found.disk.map((disk) => ({
      device: disk.device,
      readBytes: disk.disk_read_bytes,
      reads: disk.disk_reads_completed,
      writtenBytes: disk.disk_written_bytes,
      writes: disk.disk_writes_completed,
    })),
    filesystems: found.filesystem.map((filesystem) => ({
      device: filesystem.device,
      type: filesystem.fstype,
      mountpoint: filesystem.mountpoint,
      sizeBytes: filesystem.filesystem_size_bytes,
      freeBytes: filesystem.filesystem_free_bytes,
      availableBytes: filesystem.filesystem_avail_bytes,
    })),
    networks: found.network.map((network) => ({
      device: network.device,
      receivedBytes: network.network_receive_bytes,
      receivedPackets: network.network_receive_packets,
      receivedErrors: network.network_receive_errs,
      receivedDropped: network.network_receive_drop,
      sentBytes: network.network_transmit_bytes,
      sentPackets: network.network_transmit_packets,
      sentErrors: network.network_transmit_errs,
      sentDropped: network.network_transmit_drop,
    })),
    processes: found.procs_total,
    bootTimeSeconds: found.boot_time_seconds || undefined,
    timeSeconds: found.time_seconds || undefined,
  };
}
