import { parseBitSize } from '@incus/api/values/units.js';
import type { NicLimitValues } from '@incus/drivers/instance/spec/nic.js';

/** The traffic limits of a NIC. `limits.max` sets both directions. */
export function nicLimits(nic: Readonly<Record<string, string>>): NicLimitValues {
  const { 'limits.max': max, 'limits.priority': priority, 'queue.tx.length': queueLength } = nic;
  const [ingress, egress] = max ? [max, max] : [nic['limits.ingress'], nic['limits.egress']];
  return {
    ...(ingress ? { ingressBits: parseBitSize(ingress) } : {}),
    ...(egress ? { egressBits: parseBitSize(egress) } : {}),
    ...(Number(priority) > 0 ? { priority: Number(priority) } : {}),
    ...(Number(queueLength) > 0 ? { queueLength: Number(queueLength) } : {}),
  };
}
