import { isKeptReady, LIFETIME_KEYS, lifetimeOf } from '@incus/api/instances/lifetime.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { localDate } from '../../output/dates.js';

/** When and how an instance ends. Empty if it stays. @param config With its profiles. */
export function lifetimeText(config: Readonly<ConfigMap>): string {
  const holder = config[LIFETIME_KEYS.holder] ?? '';
  if (isKeptReady(config)) return 'kept ready for a run';
  const lifetime = lifetimeOf(config);
  if (lifetime === undefined) return holder === '' ? '' : 'after its run';
  const action = isTrue(config['security.protection.delete']) ? 'stop' : lifetime.action;
  return `${localDate(lifetime.deadline)} (${lifetime.expired ? 'expired' : action})${holder === '' ? '' : ', or after its run'}`;
}
