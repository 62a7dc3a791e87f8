import type { Notification } from '@incus/api/cluster/notification-target.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { ServiceClient } from '@incus/client/web/service-client.js';

export interface Sending {
  readonly config: ConfigMap;
  readonly secrets: ConfigMap;
  readonly notification: Notification;
  /** Stable across retries, also by a different member. */
  readonly id: string;
  readonly hostName: string;
  readonly client: ServiceClient;
  readonly signal: AbortSignal;
}

/**
 * Sends one notification.
 * @returns A problem for which it must not be sent again, because some recipients have it. Empty: none.
 * @throws Error if nobody has it
 */
export type Channel = (sending: Sending) => Promise<string>;
