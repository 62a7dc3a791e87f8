import { invalid } from '@incus/base/fault.js';
import { because, type RefusalDetail } from '@incus/base/refusal.js';
import { shellCommand } from '@incus/base/shell-command.js';

import { optionOfKey } from '../ingress/route-config.js';
import type { ConfigMap } from '../values/config-map.js';
import { isTrue, parseInteger } from '../values/go-text.js';
import { REMOVED_SETTINGS, removalNote } from '../values/removed-keys.js';
import { AUTHORIZATION_KEY, SERVER_CONFIG_KEYS, type ServerConfigKeyName, hostToResolve, serverConfigKey } from './server-config-keys.js';
import { badValue, unknownKey } from '../values/key-remedies.js';
import { instanceConfigKey } from '../instances/instance-config-keys.js';

/** Facts that only the daemon's host can supply. */
export interface ServerConfigHost {
  /** What is wrong with a compression command line, for example that it is not installed. */
  readonly compressionError?: (commandLine: string) => string | undefined;
  /** What is wrong with a placement scriptlet. */
  readonly scriptletError?: (source: string) => string | undefined;
  /** What is wrong with an authorization scriptlet. */
  readonly authorizationScriptletError?: (source: string) => string | undefined;
}

/**
 * Checks the values that a client wants to set. An empty value unsets a key and is always fine for keys that exist.
 *
 * Names in `hostsToResolve(changes)` are not looked up here, since this file does no I/O.
 *
 * @throws Fault `invalid` about the first key in order of names, counting the other wrong ones.
 */
export function validateServerConfig(changes: Readonly<ConfigMap>, host: ServerConfigHost = {}): void {
  const [first, ...others] = Object.keys(changes)
    .sort()
    .flatMap((key) => {
      const value = changes[key] ?? '';
      const reason = keyError(key, value, host);
      return reason === undefined ? [] : [{ key, value, reason }];
    });
  if (first === undefined) return;
  const { key, value, reason } = first;
  const more = others.length === 0 ? '' : ` (and ${others.length} more errors)`;
  throw invalid(`${serverConfigError(key, value, reason)}${more}`, keyRemedy(key, reason));
}

function keyRemedy(key: string, reason: string): RefusalDetail {
  if (serverConfigKey(key) !== undefined) return badValue(key, reason);
  if (Object.hasOwn(REMOVED_SETTINGS, key)) return because('unknown-key', `config.${key}`);
  if (key.startsWith('user.') || instanceConfigKey(key) === undefined) return unknownKey(key, Object.keys(SERVER_CONFIG_KEYS));
  const command = shellCommand('incus', 'config', 'set', 'INSTANCE', `${key}=VALUE`);
  return because('unknown-key', `config.${key}`, { label: 'Set this key on an instance', command });
}

/** The text for a key that cannot take a value. */
export const serverConfigError = (key: string, value: string, reason: string): string =>
  optionOfKey(key)?.option === 'password' ? `cannot set '${key}': ${reason}` : `cannot set '${key}' to '${value}': ${reason}`;

/** Listen addresses among the changes that name a host. The daemon refuses a change whose host does not resolve. */
export function hostsToResolve(changes: Readonly<ConfigMap>): { readonly key: string; readonly value: string; readonly host: string }[] {
  return Object.entries(changes).flatMap(([key, value]) => {
    const host = serverConfigKey(key)?.mustResolve === true ? hostToResolve(value) : undefined;
    return host === undefined || value === '' ? [] : [{ key, value, host }];
  });
}

/**
 * The stored configuration after a PUT (`replace`) or a PATCH, in the form it is stored and shown: booleans as `true` or `false`.
 * A value that equals its default is kept, because a client such as Terraform compares what it has set with what it reads.
 */
export function applyServerConfig(current: Readonly<ConfigMap>, changes: Readonly<ConfigMap>, mode: 'replace' | 'patch'): ConfigMap {
  const merged: ConfigMap = mode === 'patch' ? { ...current, ...changes } : { ...changes };
  const result: ConfigMap = {};
  for (const key of Object.keys(merged).sort()) {
    const value = merged[key] ?? '';
    if (value !== '') result[key] = serverConfigKey(key)?.type === 'bool' ? String(isTrue(value)) : value;
  }
  return result;
}

/** Splits a configuration by who keeps it. Keys of users (`user.*`) are replicated. */
export function splitServerConfig(config: Readonly<ConfigMap>): { readonly local: ConfigMap; readonly global: ConfigMap } {
  const parts = { local: {} as ConfigMap, global: {} as ConfigMap };
  for (const [key, value] of Object.entries(config)) parts[serverConfigKey(key)?.scope ?? 'global'][key] = value;
  return parts;
}

/** Effective values: what is stored, else the default. */
export class ServerConfigValues {
  constructor(private readonly stored: Readonly<ConfigMap>) {}

  text(key: ServerConfigKeyName): string {
    return this.stored[key] || SERVER_CONFIG_KEYS[key].default;
  }

  bool(key: ServerConfigKeyName): boolean {
    return isTrue(this.text(key));
  }

  /** Values were checked when they were stored, so a key without default that is unset is the only way to 0. */
  int(key: ServerConfigKeyName): number {
    const parsed = parseInteger(this.text(key), 'int64', 'ParseInt');
    return parsed.error === undefined ? Number(parsed.value) : 0;
  }
}

function keyError(key: string, value: string, host: ServerConfigHost): string | undefined {
  if (key.startsWith('user.')) return USER_KEY.test(key.slice('user.'.length)) ? undefined : 'Invalid key name';
  const definition = serverConfigKey(key);
  // Its row exists until the upgrade is finalized.
  if (value === '' && Object.hasOwn(REMOVED_SETTINGS, key)) return undefined;
  if (definition === undefined) return `unknown key${removalNote('server', key)}`;
  const effective = value === '' ? definition.default : value;
  if (effective !== '') {
    if (definition.type === 'bool' && !BOOLEANS.has(effective.toLowerCase())) return 'invalid boolean';
    if (definition.type === 'int' && parseInteger(effective, 'int64', 'ParseInt').error !== undefined) return 'invalid integer';
    if (definition.isCompression) return host.compressionError?.(effective);
    if (key === AUTHORIZATION_KEY) return host.authorizationScriptletError?.(effective);
    if (key === 'instances.placement.scriptlet') return host.scriptletError?.(effective);
  }
  return definition.check(effective);
}

/** Letters, digits and punctuation; also the empty name. */
const USER_KEY = /^[\p{L}\p{Nd}\p{P}]*$/u;
const BOOLEANS: ReadonlySet<string> = new Set(['true', 'false', '1', '0', 'yes', 'no', 'on', 'off']);
