import { hostTimes, type InstanceFigures } from '../../capabilities/measuring.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { cpuSeconds, hostState, type SeenVm } from './vm-state.js';
import { deviceId } from '../options/qemu-names.js';
import type { QmpClient } from '../monitor/qmp-client.js';
import { readFile } from '../../../host/lanes/files.js';

interface BlockStatistics {
  /** Of the guest's device, or the path to it. */
  readonly qdev?: string;
  readonly stats: {
    readonly rd_bytes: number;
    readonly rd_operations: number;
    readonly wr_bytes: number;
    readonly wr_operations: number;
  };
}

/** What the host can measure of a guest without an agent. */
export async function hostFigures(monitor: QmpClient, machine: SeenVm): Promise<InstanceFigures> {
  const { spec, handle } = machine;
  const [threads, blocks, { memory, network, started_at: startedAt }] = await Promise.all([
    monitor.look<readonly { readonly 'cpu-index': number; readonly 'thread-id': number }[]>('query-cpus-fast'),
    monitor.look<readonly BlockStatistics[]>('query-blockstats'),
    hostState(machine),
  ]);
  const times = threads.map(async (thread) => ({
    ...{ cpu: String(thread['cpu-index']), mode: 'user' },
    seconds: cpuSeconds(await readFile(`/proc/${handle.pid}/task/${thread['thread-id']}/stat`, 'utf8')),
  }));
  return {
    cpus: threads.length,
    cpuSeconds: await Promise.all(times),
    memoryBytes: { MemTotal: memory.total, MemAvailable: Math.max(0, memory.total - memory.usage), RSS: memory.usage },
    oomKills: 0,
    disks: disksOf(spec, blocks),
    filesystems: [],
    networks: Object.entries(network ?? {}).map(([device, { counters }]) => ({
      device,
      receivedBytes: counters.bytes_received,
      receivedPackets: counters.packets_received,
      receivedErrors: counters.errors_received,
      receivedDropped: counters.packets_dropped_inbound,
      sentBytes: counters.bytes_sent,
      sentPackets: counters.packets_sent,
      sentErrors: counters.errors_sent,
      sentDropped: counters.packets_dropped_outbound,
    })),
    processes: 0,
    ...hostTimes(startedAt),
  };
}

const disksOf = ({ disks }: VmSpec, blocks: readonly BlockStatistics[]): InstanceFigures['disks'] =>
  disks.flatMap(({ device }) => {
    const stats = blocks.find(({ qdev }) => qdev?.split('/').includes(deviceId(device)))?.stats;
    if (stats === undefined) return [];
    const { rd_bytes: readBytes, rd_operations: reads, wr_bytes: writtenBytes, wr_operations: writes } = stats;
    return [{ device, readBytes, reads, writtenBytes, writes }];
  });
