/** `x-incus.protection` of a Compose file: the flags of `incus protection enable STACK`. */
import type { ProtectionPost } from '@incus/api/cluster/protection-setup.js';
import type { YamlValue } from '../yaml-value.js';
import { requireKnownKeys } from './known-keys.js';

/** @returns Undefined if the file asks for none. */
export function protectionOf(root: YamlValue, stack: string): ProtectionPost | undefined {
  requireKnownKeys(root.get('x-incus'), ['protection']);
  const value = root.get('x-incus').get('protection');
  if (!value.isGiven || (value.kind === 'scalar' && !value.flag())) return undefined;
  const usual = { action: 'enable', stack, instances: [], members: '', interval: '', address: '', ports: [] };
  if (value.kind === 'scalar') return usual;
  requireKnownKeys(value, ['members', 'interval', 'repository', 'schedule', 'backups', 'replicas', 'address', 'ports', 'service']);
  return {
    ...usual,
    members: value.get('members').texts().join(','),
    interval: value.get('interval').text(),
    repository: value.get('repository').text(),
    schedule: value.get('schedule').text(),
    no_backups: !value.get('backups').flag(true),
    ...(!value.get('replicas').flag(true) && { no_replicas: true }),
    address: value.get('address').text(),
    service: value.get('service').text(),
    ports: value.get('ports').texts(),
  };
}
