import type { InstanceState, InstanceStateNetwork } from '@incus/api/instances/instance-state.js';
import type { InstanceHandle } from '../../driver.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import type { VmNicSpec } from '../../spec/nic.js';
import { readFile } from '../../../host/lanes/files.js';

/** Of the clock in /proc, on every Linux that Debian runs on. */
const TICKS_PER_SECOND = 100;

/** Without an agent the number of processes is unknown. */
const UNKNOWN_PROCESSES = -1;

/** A running VM, and what its times count from. */
export interface SeenVm {
  readonly spec: VmSpec;
  readonly handle: InstanceHandle;
  readonly startTicks: string;
  readonly memoryBytes: number;
  readonly bootedAtMs: number;
}

/** What the host knows of a running VM, for guests without an agent. */
export async function hostState(machine: SeenVm): Promise<Omit<InstanceState, 'status' | 'status_code' | 'disk'>> {
  const { spec, handle, startTicks, memoryBytes, bootedAtMs } = machine;
  const [stat, status] = await Promise.all(['stat', 'status'].map((file) => readFile(`/proc/${handle.pid}/${file}`, 'utf8')));
  const memory = (name: string): number => Number(new RegExp(`^${name}:\\s+(\\d+) kB$`, 'm').exec(status ?? '')?.[1] ?? '0') * 1024;
  const interfaces = await Promise.all(spec.nics.map(async (nic) => [nic.name, await networkOf(nic)] as const));
  return {
    memory: { usage: memory('VmRSS'), usage_peak: memory('VmHWM'), total: memoryBytes, swap_usage: memory('VmSwap'), swap_usage_peak: 0 },
    network: Object.fromEntries(interfaces),
    pid: handle.pid,
    processes: UNKNOWN_PROCESSES,
    cpu: { usage: cpuNanoseconds(stat ?? ''), allocated_time: 0 },
    started_at: new Date(bootedAtMs + (Number(startTicks) / TICKS_PER_SECOND) * 1000).toISOString(),
    os_info: null,
  };
}

/** @param stat Of a process or thread, as in /proc/PID/stat: user and system time are fields 14 and 15. */
export function cpuSeconds(stat: string): number {
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return (Number(fields[11]) + Number(fields[12])) / TICKS_PER_SECOND;
}

/** A whole number: stock clients read nothing else. */
export const cpuNanoseconds = (stat: string): number => Math.round(cpuSeconds(stat) * 1e9);

/** From the guest's view: what the host side received, the guest has sent. */
async function networkOf({ hostName, hwaddr }: VmNicSpec): Promise<InstanceStateNetwork> {
  // Best effort: sysfs answers ENOENT, ENODEV or EINVAL for an interface that is being removed.
  const read = async (file: string): Promise<string> =>
    hostName === '' ? '' : (await readFile(`/sys/class/net/${hostName}/${file}`, 'utf8').catch(() => '')).trim();
  const count = async (file: string): Promise<number> => Number(await read(`statistics/${file}`));
  return {
    addresses: [],
    counters: {
      bytes_received: await count('tx_bytes'),
      bytes_sent: await count('rx_bytes'),
      packets_received: await count('tx_packets'),
      packets_sent: await count('rx_packets'),
      errors_received: await count('tx_errors'),
      errors_sent: await count('rx_errors'),
      packets_dropped_outbound: await count('rx_dropped'),
      packets_dropped_inbound: await count('tx_dropped'),
    },
    hwaddr,
    host_name: hostName,
    mtu: Number(await read('mtu')),
    state: 'up',
    type: 'broadcast',
  };
}

/** Adds the host's names of the NICs, which the guest does not know. */
export function namedForHost(found: InstanceState['network'], { nics }: Pick<VmSpec, 'nics'>): InstanceState['network'] {
  const hostNameOf = (hwaddr: string): string => nics.find((nic) => nic.hwaddr.toLowerCase() === hwaddr.toLowerCase())?.hostName ?? '';
  return Object.fromEntries(
    Object.entries(found ?? {}).map(([name, network]) => [name, { ...network, host_name: hostNameOf(network.hwaddr) }]),
  );
}
