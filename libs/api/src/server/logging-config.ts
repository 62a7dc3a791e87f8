import type { ConfigMap } from '../values/config-map.js';
import { SERVER_CONFIG_KEYS } from './server-config-keys.js';

/** A place that events are sent to, from `logging.NAME.*` or from `loki.*`. Lists are as they were written. */
export interface LoggingSettings {
  readonly type: 'loki' | 'syslog' | 'webhook';
  readonly address: string;
  readonly authority: string;
  readonly username: string;
  readonly password: string;
  /** Signs what a webhook gets; empty: nothing does. */
  readonly secret: string;
  /** Undefined: as many as it takes. */
  readonly attempts: number | undefined;
  readonly facility: string;
  readonly instance: string;
  readonly labels: string;
  readonly types: string;
  readonly level: string;
  readonly projects: string;
  readonly actions: string;
}

const DEFAULT_TYPES = 'lifecycle,logging';
/** No name of a target can be that. */
const LOKI = 'loki.*';

/** By name. A target without a type or without an address is not ready, and left out. */
export function loggingTargets(config: Readonly<ConfigMap>): ReadonlyMap<string, LoggingSettings> {
  const targets = new Map<string, LoggingSettings>();
  const names = new Set(Object.keys(config).flatMap((key) => /^logging\.([^.]+)\./.exec(key)?.[1] ?? []));
  for (const name of names) {
    const value = (key: string): string => config[`logging.${name}.${key}`] ?? '';
    const [type, address] = [value('target.type'), value('target.address')];
    if (type === '' || address === '') continue;
    targets.set(name, {
      type: type as LoggingSettings['type'],
      address,
      authority: value('target.ca_cert'),
      username: value('target.username'),
      password: value('target.password'),
      secret: value('target.secret'),
      attempts: Number(value('target.retry')) || undefined,
      facility: value('target.facility'),
      instance: value('target.instance'),
      labels: value('target.labels'),
      types: value('types') || DEFAULT_TYPES,
      level: value('logging.level') || 'info',
      projects: value('lifecycle.projects'),
      actions: value('lifecycle.types'),
    });
  }
  const loki = (key: keyof typeof SERVER_CONFIG_KEYS): string => config[key] || SERVER_CONFIG_KEYS[key].default;
  if (loki('loki.api.url') !== '')
    targets.set(LOKI, {
      type: 'loki',
      address: loki('loki.api.url'),
      authority: loki('loki.api.ca_cert'),
      username: loki('loki.auth.username'),
      password: loki('loki.auth.password'),
      secret: '',
      attempts: undefined,
      facility: '',
      instance: loki('loki.instance'),
      labels: loki('loki.labels'),
      types: loki('loki.types'),
      level: loki('loki.loglevel'),
      projects: '',
      actions: '',
    });
  return targets;
}
