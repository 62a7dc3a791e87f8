import type { InstanceFigures, NetworkFigures } from '@incus/drivers/instance/capabilities/measuring.js';
import { heading, labelsText, labelText, type SeriesType } from './exposition.js';

/** A running instance and what was measured. */
export interface MeasuredInstance {
  readonly project: string;
  readonly name: string;
  readonly type: string;
  readonly figures: InstanceFigures;
}

/** Notes a sample. Labels as {@link labelsText} writes them; what was not measured is left out. */
type Note = (value: number | undefined, labels?: string) => void;
/** Notes all samples of a series that one instance has: no objects in between, there are tens of thousands. */
type Values = (figures: InstanceFigures, note: Note) => void;

const memory =
  (name: string): Values =>
  ({ memoryBytes }, note) =>
    note(memoryBytes[name]);
const disk =
  (key: Exclude<keyof InstanceFigures['disks'][number], 'device'>): Values =>
  ({ disks }, note) => {
    for (const found of disks) note(found[key], labelText('device', found.device));
  };
const filesystem =
  (key: 'sizeBytes' | 'freeBytes' | 'availableBytes'): Values =>
  ({ filesystems }, note) => {
    for (const found of filesystems)
      note(found[key], labelsText({ device: found.device, fstype: found.type, mountpoint: found.mountpoint }));
  };
const network =
  (key: Exclude<keyof NetworkFigures, 'device'>): Values =>
  ({ networks }, note) => {
    for (const found of networks) note(found[key], labelText('device', found.device));
  };

/** The contract's series of instances, in its order, then ours; names without the prefix. */
const SERIES: readonly (readonly [name: string, type: SeriesType, help: string, values: Values])[] = [
  [
    'cpu_seconds_total',
    'counter',
    'The total number of CPU time used in seconds.',
    ({ cpuSeconds }, note) => {
      for (const { cpu, mode, seconds } of cpuSeconds) note(seconds, `${labelText('cpu', cpu)},${labelText('mode', mode)}`);
    },
  ],
  ['cpu_effective_total', 'gauge', 'The total number of effective CPUs.', ({ cpus }, note) => note(cpus)],
  ['disk_read_bytes_total', 'counter', 'The total number of bytes read.', disk('readBytes')],
  ['disk_reads_completed_total', 'counter', 'The total number of completed reads.', disk('reads')],
  ['disk_written_bytes_total', 'counter', 'The total number of bytes written.', disk('writtenBytes')],
  ['disk_writes_completed_total', 'counter', 'The total number of completed writes.', disk('writes')],
  ['filesystem_avail_bytes', 'gauge', 'The number of available space in bytes.', filesystem('availableBytes')],
  ['filesystem_free_bytes', 'gauge', 'The number of free space in bytes.', filesystem('freeBytes')],
  ['filesystem_size_bytes', 'gauge', 'The size of the filesystem in bytes.', filesystem('sizeBytes')],
  ['memory_Active_anon_bytes', 'gauge', 'The amount of anonymous memory on active LRU list.', memory('Active_anon')],
  ['memory_Active_file_bytes', 'gauge', 'The amount of file-backed memory on active LRU list.', memory('Active_file')],
  ['memory_Active_bytes', 'gauge', 'The amount of memory on active LRU list.', memory('Active')],
  ['memory_Cached_bytes', 'gauge', 'The amount of cached memory.', memory('Cached')],
  ['memory_Dirty_bytes', 'gauge', 'The amount of memory waiting to get written back to the disk.', memory('Dirty')],
  ['memory_Inactive_anon_bytes', 'gauge', 'The amount of anonymous memory on inactive LRU list.', memory('Inactive_anon')],
  ['memory_Inactive_file_bytes', 'gauge', 'The amount of file-backed memory on inactive LRU list.', memory('Inactive_file')],
  ['memory_Inactive_bytes', 'gauge', 'The amount of memory on inactive LRU list.', memory('Inactive')],
  ['memory_Mapped_bytes', 'gauge', 'The amount of mapped memory.', memory('Mapped')],
  ['memory_MemAvailable_bytes', 'gauge', 'The amount of available memory.', memory('MemAvailable')],
  ['memory_MemFree_bytes', 'gauge', 'The amount of free memory.', memory('MemFree')],
  ['memory_MemTotal_bytes', 'gauge', 'The amount of used memory.', memory('MemTotal')],
  ['memory_RSS_bytes', 'gauge', 'The amount of anonymous and swap cache memory.', memory('RSS')],
  ['memory_Shmem_bytes', 'gauge', 'The amount of cached filesystem data that is swap-backed.', memory('Shmem')],
  ['memory_Swap_bytes', 'gauge', 'The amount of used swap memory.', memory('Swap')],
  ['memory_Unevictable_bytes', 'gauge', 'The amount of unevictable memory.', memory('Unevictable')],
  ['memory_Writeback_bytes', 'gauge', 'The amount of memory queued for syncing to disk.', memory('Writeback')],
  ['memory_OOM_kills_total', 'counter', 'The number of out of memory kills.', ({ oomKills }, note) => note(oomKills)],
  ['network_receive_bytes_total', 'counter', 'The amount of received bytes on a given interface.', network('receivedBytes')],
  ['network_receive_drop_total', 'counter', 'The amount of received dropped bytes on a given interface.', network('receivedDropped')],
  ['network_receive_errs_total', 'counter', 'The amount of received errors on a given interface.', network('receivedErrors')],
  ['network_receive_packets_total', 'counter', 'The amount of received packets on a given interface.', network('receivedPackets')],
  ['network_transmit_bytes_total', 'counter', 'The amount of transmitted bytes on a given interface.', network('sentBytes')],
  ['network_transmit_drop_total', 'counter', 'The amount of transmitted dropped bytes on a given interface.', network('sentDropped')],
  ['network_transmit_errs_total', 'counter', 'The amount of transmitted errors on a given interface.', network('sentErrors')],
  ['network_transmit_packets_total', 'counter', 'The amount of transmitted packets on a given interface.', network('sentPackets')],
  ['procs_total', 'gauge', 'The number of running processes.', ({ processes }, note) => note(processes)],
  ['boot_time_seconds', 'gauge', 'Start of the instance, in seconds since the Unix epoch.', (all, note) => note(all.bootTimeSeconds)],
  ['time_seconds', 'gauge', 'Clock of the instance, in seconds since the Unix epoch.', (all, note) => note(all.timeSeconds)],
  [
    'filesystem_silent',
    'gauge',
    '1 for a filesystem whose sizes are missing, because it does not answer.',
    ({ silentMounts = [] }, note) => {
      for (const mountpoint of silentMounts) note(1, labelText('mountpoint', mountpoint));
    },
  ],
];

/** Yields the text of one series after the other. That of a series without samples is empty. */
export function* instanceSeries(instances: readonly MeasuredInstance[]): Generator<string> {
  // Their names come after all other labels.
  const owners = instances.map(({ name, project, type }) => `${labelsText({ name, project, type })}} `);
  for (const [name, type, help, values] of SERIES) {
    const start = `incus_${name}{`;
    let [lines, owner] = ['', ''];
    const note: Note = (value, labels) => {
      if (value !== undefined) lines += labels === undefined ? `${start}${owner}${value}\n` : `${start}${labels},${owner}${value}\n`;
    };
    instances.forEach(({ figures }, index) => {
      owner = owners[index] ?? '';
      values(figures, note);
    });
    yield lines === '' ? '' : heading(`incus_${name}`, type, help) + lines;
  }
}
