import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { oneLine } from '@incus/api/values/value-checks.js';

/** The same limit as for other names. */
const NAME_BYTES_MAX = 63;

export function checkIntegrationName(name: string): void {
  if (name === '') throw invalid('Name is required');
  const isUnsafe = name === '.' || name === '..' || name.includes('/') || oneLine(name) !== undefined;
  if (isUnsafe || Buffer.byteLength(name) > NAME_BYTES_MAX) throw invalid(`Invalid network integration name ${quote(name)}`);
}

const KEYS = new Set([
  'ovn.northbound_connection',
  'ovn.southbound_connection',
  'ovn.ca_cert',
  'ovn.client_cert',
  'ovn.client_key',
  'ovn.transit.pattern',
]);

export const isSecretIntegrationKey = (key: string): boolean => key === 'ovn.client_key';

/** @throws Fault `invalid` for a type or key Incus does not have. Values are free text. */
export function checkIntegration(type: string, config: Readonly<Record<string, string>>): void {
  if (type !== 'ovn') throw invalid(`Invalid integration type ${quote(type)}`);
  for (const key of Object.keys(config)) {
    if (!key.startsWith('user.') && !KEYS.has(key)) throw invalid(`Invalid network integration configuration key ${quote(key)}`);
  }
}
