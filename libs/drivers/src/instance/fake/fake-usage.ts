import { crc32c } from '@incus/base/crc32.js';
import { parseMemoryLimit } from '@incus/api/instances/instance-limits.js';
import type { UsageReading } from '../../host/usage/usage-counters.js';
import type { InstanceSpec } from '../spec/instance-spec.js';

const MiB = 1024 ** 2;
const HOST_MEMORY_BYTES = 8192 * MiB;
/** Seconds for each radian, and the share of the mean. The shares add up to less than one, so no rate is negative. */
const WAVES = [
  [9, 0.2],
  [53, 0.3],
  [410, 0.4],
] as const;

/** Made-up usage: waves of a height and phase that depend on the instance's name. @param seconds Since its start. */
export function fakeUsage({ key, config }: Pick<InstanceSpec, 'key' | 'config'>, seconds: number): UsageReading {
  const chance = (series: string): number => crc32c(Buffer.from(`${series} ${key}`)) / 2 ** 32;
  const total = (series: string, meanMax: number): number => {
    const swing = WAVES.reduce((sum, [pace, share]) => sum + share * pace * (1 + Math.sin(seconds / pace + 40 * chance(series))), 0);
    return meanMax * (0.1 + 0.9 * chance(series)) * (seconds + swing);
  };
  const counter = (series: string, meanMax: number): Map<string, number> => new Map([['fake0', total(series, meanMax)]]);
  const memoryMax = parseMemoryLimit(config['limits.memory'], HOST_MEMORY_BYTES) ?? 1024 * MiB;
  return {
    cpuSeconds: total('cpu', 0.5),
    memoryBytes: memoryMax * (0.2 + 0.4 * chance('memory') + 0.08 * Math.sin(seconds / 170 + 40 * chance('memory'))),
    diskBytes: (300 + 900 * chance('disk') + 20 * Math.log1p(seconds / 60)) * MiB,
    readBytes: counter('read', 0.5 * MiB),
    writtenBytes: counter('write', MiB),
    receivedBytes: counter('received', 2 * MiB),
    sentBytes: counter('sent', MiB),
  };
}
