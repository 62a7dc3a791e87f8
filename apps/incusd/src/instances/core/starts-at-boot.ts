import { isReplicatedServiceThatRan, startsWithServer } from '@incus/api/instances/autostart.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { isStartProtected } from './security-keys.js';

/** A short outage of its server must not leave a service down that a long one would fail over. */
export const startsAtBoot = ({ expandedConfig: config }: InstanceRecord): boolean =>
  startsWithServer(config) || isReplicatedServiceThatRan(config);

/** Start protection wins over `boot.autostart`. */
export const wantsAutostart = (instance: InstanceRecord): boolean => !isStartProtected(instance) && startsAtBoot(instance);
