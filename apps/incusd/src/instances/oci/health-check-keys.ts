import { IMAGE_CHECK_PREFIX } from '@incus/api/instances/health-check.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { ImageHealthCheck } from '@incus/drivers/image/packing/runtime-config.js';

const PREFIX = `${IMAGE_CHECK_PREFIX}healthcheck.`;
const HOUR_MS = 3_600_000;
const DURATION_MS_MIN = 100;
const RETRIES_MAX = 10_000;

/** Docker's HEALTHCHECK as `image.oci.healthcheck.*`. Amounts are brought into the ranges of `healthcheck.*`. */
export function healthCheckKeys({ test, interval, timeout, startPeriod, retries }: ImageHealthCheck): ConfigMap {
  const command = commandOf(test);
  if (command === undefined) return {};
  const values = {
    command,
    interval: durationOf(interval, 24 * HOUR_MS),
    timeout: durationOf(timeout, HOUR_MS),
    start_period: durationOf(startPeriod, 24 * HOUR_MS),
    retries: retries === 0 ? '' : String(Math.min(retries, RETRIES_MAX)),
  };
  return Object.fromEntries(Object.entries(values).flatMap(([name, value]) => (value === '' ? [] : [[`${PREFIX}${name}`, value]])));
}

export const hasImageCheck = (config: ConfigMap): boolean => `${PREFIX}command` in config;

/** The keys of an image as release 0.2.0 stores and reads them: with the check in `healthcheck.*`. */
export const withCheckAsOwnKeys = (keys: ConfigMap): ConfigMap =>
  Object.fromEntries(
    Object.entries(keys).map(([key, value]) => [key.startsWith(PREFIX) ? key.slice(IMAGE_CHECK_PREFIX.length) : key, value]),
  );

function commandOf([form, ...words]: readonly string[]): string | undefined {
  const [first = ''] = words;
  if (first === '') return undefined;
  if (form === 'CMD') return JSON.stringify(words);
  if (form !== 'CMD-SHELL') return undefined;
  // A line that begins with a bracket could be taken for a JSON array.
  return /^\s*\[/.test(first) ? JSON.stringify(['/bin/sh', '-c', first]) : first;
}

/** Empty for the default. */
function durationOf(nanoseconds: number, msMax: number): string {
  if (nanoseconds === 0) return '';
  const ms = Math.min(Math.max(Math.round(nanoseconds / 1e6), DURATION_MS_MIN), msMax);
  return ms % 1000 === 0 ? `${ms / 1000}s` : `${ms}ms`;
}
