import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { anything, oneLine } from '@incus/api/values/value-checks.js';
import { admin, type KeyRules, ruleIn } from '@incus/api/values/key-rules.js';

/** The same limit as for other names. */
const NAME_BYTES_MAX = 63;

export function checkIntegrationName(name: string): void {
  if (name === '') throw invalid('Name is required');
  const isUnsafe = name === '.' || name === '..' || name.includes('/') || oneLine(name) !== undefined;
  if (isUnsafe || Buffer.byteLength(name) > NAME_BYTES_MAX) throw invalid(`Invalid network integration name ${quote(name)}`);
}

export const INTEGRATION_RULES: KeyRules = {
  'ovn.northbound_connection': admin(anything),
  'ovn.southbound_connection': admin(anything),
  'ovn.ca_cert': admin(anything),
  'ovn.client_cert': admin(anything),
  'ovn.client_key': admin(anything, 'secret'),
  'ovn.transit.pattern': admin(anything),
};

export const isSecretIntegrationKey = (key: string): boolean => ruleIn(INTEGRATION_RULES, key)?.secrecy === 'secret';

/** @throws Fault `invalid` for a type or key Incus does not have. Values are free text. */
export function checkIntegration(type: string, config: Readonly<Record<string, string>>): void {
  if (type !== 'ovn') throw invalid(`Invalid integration type ${quote(type)}`);
  for (const key of Object.keys(config)) {
    if (!key.startsWith('user.') && !Object.hasOwn(INTEGRATION_RULES, key))
      throw invalid(`Invalid network integration configuration key ${quote(key)}`);
  }
}
