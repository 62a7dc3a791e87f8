import type { Event } from '@incus/api/server/event.js';

/** Where events are sent, outside of this server. */
export interface EventTarget {
  add(event: Event): void;
  /** Sends what there is, once, and lets go of connections. */
  close(): Promise<void>;
}
