/**
 * The history of usage. Incus has nothing like it.
 *
 * `GET /1.0/x-usage/instances/{name}?range=` for an instance, `GET /1.0/x-usage/server?range=&target=` for a server or member.
 */

export const USAGE_RANGES = ['hour', 'day', 'month', 'year'] as const;
export type UsageRange = (typeof USAGE_RANGES)[number];

/** Averages over each step, oldest first, all of one length. Null where nothing was measured. */
export interface UsageSeries {
  /** Busy CPUs: 1.5 is one and a half. */
  cpu: (number | null)[];
  /** Bytes in use. */
  memory: (number | null)[];
  /** Bytes in use: of an instance's root disk, or of the file system with the daemon's data. */
  disk: (number | null)[];
  /** These four are bytes a second. */
  disk_read: (number | null)[];
  disk_write: (number | null)[];
  network_received: (number | null)[];
  network_sent: (number | null)[];
}

export interface UsageHistory {
  /** Of the first step, in seconds since 1970. */
  start: number;
  /** Seconds. */
  step: number;
  series: UsageSeries;
  /** What is available now. Absent where it is unknown or unlimited. */
  totals: { cpu?: number; memory?: number; disk?: number };
}
