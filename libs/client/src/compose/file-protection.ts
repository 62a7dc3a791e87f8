/** The requests to `/1.0/x-protection` that follow the apply of a stack's files. */
import type { ProtectionPost } from '@incus/api/cluster/protection-setup.js';

/** Closes the ports that earlier files have opened, and that these no longer have. @param wanted Undefined: they ask for no protection. */
export const portLimitOf = (stack: string, wanted: ProtectionPost | undefined): ProtectionPost => ({
  action: 'limit-ports',
  stack,
  instances: [],
  members: '',
  interval: '',
  address: wanted?.address ?? '',
  ports: wanted?.ports ?? [],
});
