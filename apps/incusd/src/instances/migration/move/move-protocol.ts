import { z } from 'zod';
import { Fault } from '@incus/base/fault.js';
import { receiveDocument } from '@incus/drivers/storage/transport/channel.js';
import type { Channel } from '@incus/drivers/storage/transport/channel.js';
import type { TransferType } from '@incus/drivers/storage/transport/volume-transfer.js';
import { refusalOfTarget, RefusalSchema } from '../ends/move-refusals.js';

/**
 * The messages of a move between two members, on one websocket: the offer, its answer, the volume, the report of its arrival, and the
 * report of the commit. Both members read everything else from the database.
 */

const transferType = z.object({ method: z.enum(['rsync', 'disk', 'btrfs', 'zfs']), features: z.array(z.string()) });

export const OfferSchema = z.object({
  instance: z.number().int(),
  token: z.string().min(1),
  /** The instance's pool, project and name on the target. */
  pool: z.string(),
  project: z.string(),
  name: z.string(),
  snapshots: z.array(z.string()),
  types: z.array(transferType),
  /** Live migration: memory and disk follow the volume. With `shared` the target sees the volume. Undefined: the instance is stopped. */
  live: z.enum(['copied', 'shared']).optional(),
});
export type Offer = z.infer<typeof OfferSchema>;

/** The target also sends `live`, which a source of release 0.5.0 requires. */
const AcceptanceSchema = RefusalSchema.extend({ type: transferType.optional() });
const ArrivalSchema = RefusalSchema.extend({ changes: z.record(z.string(), z.string()).optional() });

/** @throws Fault with the target's refusal */
export async function receiveAcceptance(channel: Channel): Promise<TransferType> {
  const { type, ...said } = AcceptanceSchema.parse(await receiveDocument(channel));
  throwRefusal(said);
  if (type === undefined) throw new Fault('internal', 'The target offered no transfer method');
  return type;
}

/** @returns The keys that the target has changed. @throws Fault if the instance did not arrive */
export async function receiveArrival(channel: Channel): Promise<Readonly<Record<string, string>>> {
  const { changes = {}, ...said } = ArrivalSchema.parse(await receiveDocument(channel));
  throwRefusal(said);
  return changes;
}

function throwRefusal(document: unknown): void {
  const fault = refusalOfTarget(document);
  if (fault !== undefined) throw fault;
}

/** The best transfer method that both members support, with their common features. */
export function agreeOn(offered: readonly TransferType[], own: readonly TransferType[]): TransferType {
  for (const type of own) {
    const other = offered.find((one) => one.method === type.method);
    if (other !== undefined) return { method: type.method, features: type.features.filter((feature) => other.features.includes(feature)) };
  }
  throw new Fault('internal', 'No matching migration types found');
}
