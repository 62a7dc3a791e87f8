/** `/1.0/x-notification-targets`: where health findings and failovers are sent. Incus has nothing like it. */
import type { ConfigMap } from '../values/config-map.js';
import type { HealthFinding } from './health.js';

export const NOTIFICATION_TYPES = ['email', 'ntfy', 'webhook'] as const;
export type NotificationType = (typeof NOTIFICATION_TYPES)[number];

export interface NotificationTargetPut {
  description: string;
  config: ConfigMap;
  /** Write-only: `password`, `token` and `signing_key`. Secrets that are left out stay as they are, also in a `PUT`. An empty value removes one. */
  secrets: ConfigMap;
}

export interface NotificationTargetsPost extends NotificationTargetPut {
  name: string;
  /** `email`, `ntfy` or `webhook`. */
  type: string;
}

export interface NotificationTarget {
  name: string;
  type: NotificationType;
  description: string;
  config: ConfigMap;
  /** The names of the secrets that are set. */
  secret_names: string[];
  /** Why the last notification did not arrive. Empty: it did. */
  error: string;
}

/** One line of a notification. For an event, `check` is its action. */
export interface NotificationItem extends HealthFinding {
  /** `resolved`: the object works again. `closed`: the finding has ended for the reason in the message, such as a deletion. */
  state: 'firing' | 'resolved' | 'closed' | 'event' | 'test';
}

/** `data` in the body of a webhook. */
export interface Notification {
  /** The member that sends it, or the host name of a single server. */
  sender: string;
  items: NotificationItem[];
}
