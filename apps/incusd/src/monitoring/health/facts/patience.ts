/** How long a health check waits for a disk or a pool. */
export const PROBE_MS = 2_000;

/** How long it waits for a different member, which waits for its own disks first. */
export const MEMBER_MS = PROBE_MS + 2_000;
