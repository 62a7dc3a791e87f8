/** As `volatile.apply_template`: the next boot only gives the fork of a VM its identity. Its NICs are disconnected. */
export const IDENTITY_BOOT = 'identity';
