import { invalid } from '@incus/base/fault.js';
import type { ConfigMap } from '../values/config-map.js';
import { quote } from '../values/go-text.js';
import { type LoggingSettings, loggingTargets } from './logging-config.js';
import { parseSyslogAddress, SYSLOG_FACILITIES, syslogFacility } from './syslog-config.js';

/**
 * Refuses settings of logging targets that would have no effect, or another effect than they say. The keys of a target depend on
 * its type, so whole configurations are compared. A problem that was stored before does not block other changes.
 *
 * @throws Fault `invalid`
 */
export function checkLoggingTargets(before: Readonly<ConfigMap>, after: Readonly<ConfigMap>): void {
  const stored = new Set(problemsIn(before));
  const added = problemsIn(after).find((problem) => !stored.has(problem));
  if (added !== undefined) throw invalid(added);
}

const problemsIn = (config: Readonly<ConfigMap>): string[] =>
  [...loggingTargets(config)].flatMap(([name, target]) =>
    [...problemsOf(target)].map((problem) => `Invalid logging target ${quote(name)}: ${problem}`),
  );

const UNUSED_KEYS = {
  loki: ['facility', 'secret'],
  syslog: ['username', 'password', 'secret', 'instance', 'labels'],
  webhook: ['facility', 'instance', 'labels'],
} as const;

function* problemsOf(target: LoggingSettings): Generator<string> {
  const { type, address, authority, facility, attempts = 0 } = target;
  for (const key of UNUSED_KEYS[type] ?? []) if (target[key] !== '') yield `target.${key} has no effect with the type ${type}. Unset it`;
  if (attempts < 0) yield `target.retry must not be negative, but is ${attempts}`;
  if (authority !== '' && !authority.includes('-----BEGIN CERTIFICATE-----'))
    yield 'its CA certificate must be the PEM text itself, not the name of a file';
  if (type !== 'syslog') {
    if (!/^https?:\/\/[^/\s]+/.test(address)) yield `the address ${quote(address)} must begin with http:// or https://`;
    return;
  }
  const protocol = parseSyslogAddress(address)?.protocol;
  if (protocol === undefined) yield `the address ${quote(address)} must be HOST[:PORT], optionally after udp://, tcp:// or tls://`;
  else if (protocol !== 'tls' && authority !== '') yield 'target.ca_cert needs an address that begins with tls://';
  if (syslogFacility(facility) === undefined)
    yield `unknown facility ${quote(facility)}. Use one of ${[...SYSLOG_FACILITIES.keys()].join(', ')}`;
}
