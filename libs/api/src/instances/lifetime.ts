/** The keys of an instance's deadline (decision 113). */
import type { ConfigMap } from '../values/config-map.js';

export const LIFETIME_EXTENSION = 'x_lifetimes';
export const NEVER = 'never';

export const LIFETIME_KEYS = {
  duration: 'lifetime.duration',
  wantedAction: 'lifetime.action',
  deadline: 'volatile.lifetime.deadline',
  action: 'volatile.lifetime.action',
  limit: 'volatile.lifetime.limit',
  expired: 'volatile.lifetime.expired',
  holder: 'volatile.lifetime.holder',
} as const;

/** How the value of `volatile.lifetime.holder` begins. */
export const HOLDER_PREFIXES = { run: 'run/', ready: 'ready/' } as const;

export const isKeptReady = (config: Readonly<ConfigMap>): boolean =>
  config[LIFETIME_KEYS.holder]?.startsWith(HOLDER_PREFIXES.ready) === true;

export const isOfRun = (config: Readonly<ConfigMap>): boolean => config[LIFETIME_KEYS.holder]?.startsWith(HOLDER_PREFIXES.run) === true;

/** `POST /1.0/instances/{name}/x-lifetime` */
export interface LifetimePost {
  /** The instance lives at least this long from now, such as `30m`. */
  readonly duration: string;
}

export interface Lifetime {
  /** RFC 3339. */
  readonly deadline: string;
  readonly action: 'stop' | 'delete';
  /** The latest deadline that its project allows. Empty if there is no maximum. */
  readonly limit: string;
  /** It cannot start until its deadline is extended. */
  readonly expired: boolean;
}

export const isLifetimeKey = (key: string): boolean => key.startsWith('lifetime.') || key.startsWith('volatile.lifetime.');

export const isExpired = (config: Readonly<ConfigMap>): boolean => config[LIFETIME_KEYS.expired] === 'true';

/** Undefined for an instance without a deadline. */
export function lifetimeOf(config: Readonly<ConfigMap>): Lifetime | undefined {
  const deadline = config[LIFETIME_KEYS.deadline];
  if (!deadline) return undefined;
  const action = config[LIFETIME_KEYS.action] === 'delete' ? 'delete' : 'stop';
  return { deadline, action, limit: config[LIFETIME_KEYS.limit] ?? '', expired: isExpired(config) };
}

/** `config` with the lifetime keys of `source` instead of its own. */
export const withLifetimeOf = (source: Readonly<ConfigMap>, config: Readonly<ConfigMap>): ConfigMap =>
  Object.fromEntries([
    ...Object.entries(config).filter(([key]) => !isLifetimeKey(key)),
    ...Object.entries(source).filter(([key]) => isLifetimeKey(key)),
  ]);

const DAY_MS = 86_400_000;
const UNITS_MS = [DAY_MS, 3_600_000, 60_000, 1000];
const DURATION_MS_MAX = 3650 * DAY_MS;

/** Parses a duration such as `90s` or `1d12h`. @returns Undefined if it is invalid. */
export function lifetimeMs(text: string): number | undefined {
  const [, ...counts] = /^(?:(\d+)d)?(?:(\d+)h)?(?:(\d+)m)?(?:(\d+)s)?$/.exec(text) ?? [];
  const ms = UNITS_MS.reduce((sum, unitMs, at) => sum + unitMs * Number(counts[at] ?? 0), 0);
  return ms > 0 && ms <= DURATION_MS_MAX ? ms : undefined;
}

export const lifetimeError = (text: string): string | undefined =>
  lifetimeMs(text) === undefined
    ? `Invalid duration ${JSON.stringify(text)}: expected one such as 90s, 30m, 2h or 1d12h, up to 3650d`
    : undefined;
