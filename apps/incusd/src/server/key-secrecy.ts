import { optionRules } from '@incus/api/devices/device-kinds.js';
import { instanceConfigKey } from '@incus/api/instances/instance-config-keys.js';
import { isSecretServerKey } from '@incus/api/server/server-config-keys.js';
import { ruleIn, type Secrecy } from '@incus/api/values/key-rules.js';
import { networkTypes } from '@incus/drivers/network/registry.js';
import { INTEGRATION_RULES } from '../networks/integrations/integration-checks.js';
import { ZONE_RULES } from '../networks/zones/zone-checks.js';

const TABLES = [ZONE_RULES, INTEGRATION_RULES, ...networkTypes().map(({ keys }) => keys.checks)];

/** What a key declares, for code that does not know the type of its object. The strictest declaration of that name counts. */
export function secrecyOf(key: string): Secrecy {
  const rules = [instanceConfigKey(key)?.check, ...optionRules('', key), ...TABLES.map((table) => ruleIn(table, key))];
  const isDeclared = (secrecy: Secrecy): boolean => rules.some((rule) => rule?.secrecy === secrecy);
  if (isSecretServerKey(key) || isDeclared('secret')) return 'secret';
  return isDeclared('free-form') ? 'free-form' : 'plain';
}
