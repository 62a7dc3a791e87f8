/** The times of floating addresses. All members must agree on {@link LEASE_MS} (decision 80). */

/** A hold ends this long after its member last asked for its quorum. The kernel counts whole seconds, which leaves half of one spare. */
export const LEASE_MS = 2_500;
export const RENEW_MS = 500;
/** What a daemon that stops promises for an address of BGP. Routers keep its routes for only 120 seconds. */
export const ROUTED_ABSENCE_MS = 100_000;
/** How long such an address waits for a crashed daemon. It is short, because a router without graceful restart has no route meanwhile. */
export const ROUTED_CRASH_MS = 15_000;
/** The kernel may end a hold this much too late while no helper process runs. */
export const KERNEL_DELAY_MS = 2_000;
export const PROBE_MS = 300;
/** The pause before a member without a quorum tries again. */
export const WITHOUT_QUORUM_MS = 100;
