import type { ConfigMap } from '../values/config-map.js';
import { isTrue } from '../values/go-text.js';

/** The value of `boot.autostart` that means the same as none. It overrides the `true` or `false` of a profile. */
export const LAST_STATE = 'last-state';

/** Whether `boot.autostart` starts the instance with its server. @returns Undefined if the last power state decides. */
export function autostartSetting(config: Readonly<ConfigMap>): boolean | undefined {
  const setting = config['boot.autostart'] ?? '';
  return setting === '' || setting === LAST_STATE ? undefined : isTrue(setting);
}

const hasRun = (config: Readonly<ConfigMap>): boolean => config['volatile.last_state.power'] === 'RUNNING';

export const startsWithServer = (config: Readonly<ConfigMap>): boolean => autostartSetting(config) ?? hasRun(config);

/** A failover would start such a service, whatever its `restart` says. */
export const isReplicatedServiceThatRan = (config: Readonly<ConfigMap>): boolean =>
  hasRun(config) && Boolean(config['user.compose.service']) && Boolean(config['replication.members']);
