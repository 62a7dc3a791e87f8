/** The keys `healthcheck.*` of an instance. Incus has nothing like them. */

import type { ConfigMap } from '../values/config-map.js';
import { isTrue, quote } from '../values/go-text.js';
import type { KeyTexts } from '../values/key-text.js';
import { type Check, isBool, optional } from '../values/value-checks.js';
import { type KeyRules, safe, secret } from '../values/key-rules.js';

export type HealthProbe =
  | { readonly kind: 'command'; readonly command: readonly string[] }
  | { readonly kind: 'http'; readonly port: number; readonly path: string }
  | { readonly kind: 'tcp'; readonly port: number };

export interface HealthCheck {
  /** At least one. All must pass. */
  readonly probes: readonly HealthProbe[];
  readonly intervalMs: number;
  readonly timeoutMs: number;
  readonly startPeriodMs: number;
  readonly retries: number;
}

const UNIT_MS: Readonly<Record<string, number>> = { ns: 1e-6, us: 1e-3, µs: 1e-3, ms: 1, s: 1000, m: 60_000, h: 3_600_000 };
const DURATION_PART = /(\d+(?:\.\d+)?)(ns|us|µs|ms|s|m|h)/gy;
const DURATION_LENGTH_MAX = 64;
const RETRIES_MAX = 10_000;
const COMMAND_LENGTH_MAX = 16_384;

/** A duration as Go and Docker write it, such as `1m30s`. */
function durationMs(text: string): number | undefined {
  if (text === '0') return 0;
  if (text === '' || text.length > DURATION_LENGTH_MAX) return undefined;
  const parts = [...text.matchAll(DURATION_PART)];
  if (parts.map(([whole]) => whole).join('') !== text) return undefined;
  return Math.round(parts.reduce((sum, [, count, unit = '']) => sum + Number(count) * (UNIT_MS[unit] ?? 0), 0));
}

const durationFrom = (least: string, most: string): Check =>
  optional((value) => {
    const ms = durationMs(value) ?? -1;
    return ms >= (durationMs(least) ?? 0) && ms <= (durationMs(most) ?? 0)
      ? undefined
      : `Invalid duration ${quote(value)}: expected one such as 30s or 1m30s, from ${least} to ${most}`;
  });

/** `[ -f /ready ]` is a line for the shell, although it begins as a JSON array does. */
function commandOf(text: string): readonly string[] | undefined {
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch {
    if (/^\s*\["/.test(text)) return undefined;
  }
  if (!Array.isArray(parsed)) return ['/bin/sh', '-c', text];
  const isArgument = (item: unknown): item is string => typeof item === 'string' && !item.includes('\0');
  return parsed.every(isArgument) && Boolean(parsed[0]) ? parsed : undefined;
}

/** The path goes into a request line as it is, so it is printable ASCII without spaces. */
function targetOf(text: string): { readonly port: number; readonly path: string } | undefined {
  const [, port, path = '/'] = /^([1-9]\d{0,4})(\/[!-~]{0,2047})?$/.exec(text) ?? [];
  return Number(port) <= 65_535 ? { port: Number(port), path } : undefined;
}

export const HEALTH_CHECK_RULES: KeyRules = {
  'healthcheck.command': secret(
    optional((value) => {
      if (value.length > COMMAND_LENGTH_MAX) return `The command is longer than ${COMMAND_LENGTH_MAX} characters`;
      return commandOf(value)
        ? undefined
        : 'Invalid command: expected a line for /bin/sh, or a JSON array with a program and its arguments';
    }),
  ),
  'healthcheck.http': secret(
    optional((value) =>
      targetOf(value) ? undefined : `Invalid HTTP check ${quote(value)}: expected PORT or PORT/PATH, such as 8080/healthz`,
    ),
  ),
  'healthcheck.tcp': safe(
    optional((value) =>
      !value.includes('/') && targetOf(value) ? undefined : `Invalid port ${quote(value)}: expected a number from 1 to 65535`,
    ),
  ),
  'healthcheck.interval': safe(durationFrom('100ms', '24h')),
  'healthcheck.timeout': safe(durationFrom('100ms', '1h')),
  'healthcheck.start_period': safe(durationFrom('0s', '24h')),
  'healthcheck.retries': safe(
    optional((value) =>
      /^[1-9]\d*$/.test(value) && Number(value) <= RETRIES_MAX
        ? undefined
        : `Invalid retries ${quote(value)}: expected a number from 1 to ${RETRIES_MAX}`,
    ),
  ),
  'healthcheck.restart': safe(optional(isBool)),
  'healthcheck.disabled': safe(optional(isBool)),
};

export const HEALTH_CHECK_TEXTS = {
  'healthcheck.command': [
    'A [health check](../instances/health-checks.md) that must exit with 0: a line for `/bin/sh -c`, or a JSON array of arguments.',
  ],
  'healthcheck.http': ['A health check that must get a status from 200 to 399 inside the instance: `PORT` or `PORT/PATH`.'],
  'healthcheck.tcp': ['A health check that must be able to connect to this port inside the instance.'],
  'healthcheck.interval': ['The pause between two health checks, from `100ms` to `24h`.', '`30s`'],
  'healthcheck.timeout': ['A health check that takes longer has failed. From `100ms` to `1h`.', '`30s`'],
  'healthcheck.start_period': ['For this long after a start, failed health checks do not count, unless one has passed.', 'one interval'],
  'healthcheck.retries': ['The instance is unhealthy after this many failed health checks in a row.', '`3`'],
  'healthcheck.restart': ['Restarts the instance when it is unhealthy.', '`false`'],
  'healthcheck.disabled': ['Turns off the health check, also one from a profile or from the image.', '`false`'],
} satisfies KeyTexts;

/** With this prefix, the keys hold the HEALTHCHECK of the instance's image. Each applies while the key without it is unset. */
export const IMAGE_CHECK_PREFIX = 'image.oci.';

/** Any value can be stored in `image.*`, so it is checked here. */
function imageValue(config: Readonly<ConfigMap>, key: string): string {
  const value = config[`${IMAGE_CHECK_PREFIX}${key}`] ?? '';
  return HEALTH_CHECK_RULES[key]?.(value) === undefined ? value : '';
}

/** @param config With its profiles. @returns Undefined if the instance has no check. The defaults are those of Docker. */
export function healthCheckOf(config: Readonly<ConfigMap>): HealthCheck | undefined {
  const value = (name: string): string => config[`healthcheck.${name}`] || imageValue(config, `healthcheck.${name}`);
  const command = value('command') === '' ? undefined : commandOf(value('command'));
  const [http, tcp] = [targetOf(value('http')), targetOf(value('tcp'))];
  const probes: HealthProbe[] = [];
  if (tcp !== undefined) probes.push({ kind: 'tcp', port: tcp.port });
  if (http !== undefined) probes.push({ kind: 'http', ...http });
  if (command !== undefined) probes.push({ kind: 'command', command });
  if (probes.length === 0 || isTrue(value('disabled'))) return undefined;
  return {
    probes,
    intervalMs: durationMs(value('interval')) ?? 30_000,
    timeoutMs: durationMs(value('timeout')) ?? 30_000,
    startPeriodMs: durationMs(value('start_period')) ?? 0,
    retries: Number(value('retries') || 3),
  };
}
