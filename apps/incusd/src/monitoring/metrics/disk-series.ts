import { statfs } from '@incus/drivers/host/lanes/files.js';
import { lanes } from '@incus/drivers/host/lanes/lanes.js';
import { orLate } from '@incus/drivers/host/lanes/unless-late.js';
import { gaugeText, type Sample, seriesText } from './exposition.js';

/** Empty while that disk is silent. */
export async function databaseDiskSeries(directory: string): Promise<string> {
  const space = await orLate(directory, statfs);
  if (space === 'late') return '';
  return [
    seriesText('incus_database_disk_avail_bytes', 'gauge', 'Free space on the database disk, in bytes.', space.bavail * space.bsize),
    seriesText('incus_database_disk_size_bytes', 'gauge', 'Size of the database disk, in bytes.', space.blocks * space.bsize),
  ].join('');
}

/** The system disk always has a sample. A guest's own mounts have none: it could raise alerts with them. */
export function silenceSeries(): string {
  // A share that was mounted again has two lanes of one name.
  const samples = new Map<string, Sample>([['system', [{ kind: 'system' }, (lanes.ofSystem()?.silentMs ?? 0) / 1000]]]);
  for (const { kind, name, silentMs } of lanes.silent) {
    if (kind !== 'guest' && kind !== 'system') samples.set(`${kind} ${name}`, [{ kind, disk: name }, silentMs / 1000]);
  }
  const help = 'For how long a pool, a mount, a device or the system disk has not answered.';
  return gaugeText('incus_disk_silent_seconds', help, [...samples.values()]);
}
