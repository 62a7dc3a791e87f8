import { z } from 'zod';
import { Fault, type FaultKind, publicMessageOf } from '@incus/base/fault.js';
import { receiveDocument } from '@incus/drivers/storage/transport/channel.js';
import type { Channel } from '@incus/drivers/storage/transport/channel.js';
import type { TransferType } from '@incus/drivers/storage/transport/volume-transfer.js';
import { mendedBy, type Remedy, remedyOf } from '@incus/base/remedy.js';
import { receivedRefusal, type Relayed, relayedRefusal } from '@incus/base/standard-refusal.js';
import { within } from '@incus/base/within.js';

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

const refusal = {
  error: z.string().optional(),
  kind: z.string().optional(),
  remedy: z.custom<Remedy>().optional(),
  x_refusal: z.string().optional(),
};
/** Older members do not send `live`, and would treat the volume as that of a stopped instance. */
const AcceptanceSchema = z.object({ ...refusal, type: transferType.optional(), live: z.boolean().optional() });
const ArrivalSchema = z.object({ ...refusal, changes: z.record(z.string(), z.string()).optional() });

interface Refusal extends Relayed {
  readonly error: string;
  readonly kind: FaultKind;
  readonly remedy: Remedy;
}

export const refusalOf = (error: unknown): Refusal => ({
  error: publicMessageOf(error),
  kind: error instanceof Fault ? error.kind : 'internal',
  remedy: remedyOf(error),
  ...relayedRefusal(error),
});

/** @throws Fault with the target's refusal */
export async function receiveAcceptance(channel: Channel, isLive: boolean): Promise<TransferType> {
  const { type, live = false, ...said } = AcceptanceSchema.parse(await receiveDocument(channel));
  throwRefusal(said);
  if (live !== isLive) throw new Fault('unavailable', 'The target cannot take running instances yet: update its daemon');
  if (type === undefined) throw new Fault('internal', 'The target offered no transfer method');
  return type;
}

/** @returns The keys that the target has changed. @throws Fault if the instance did not arrive */
export async function receiveArrival(channel: Channel): Promise<Readonly<Record<string, string>>> {
  const { changes = {}, ...said } = ArrivalSchema.parse(await receiveDocument(channel));
  throwRefusal(said);
  return changes;
}

/** After the commit. The target closes the connection when the VM runs, and sends nothing more unless that fails. */
export const lastRefusal = (channel: Channel): Promise<Fault | undefined> =>
  receiveDocument(channel).then(refusalOfTarget, () => undefined);

/** A target reports its failure at once. */
const REASON_MS = 2_000;

/** The target's reason for a failed volume transfer; undefined if it sent none. */
export async function refusalAfterFailure(channel: Channel & { readonly lastWords: string }): Promise<Fault | undefined> {
  // A refusal before the first data arrives where the sending program expects its answer.
  const said = refusalIn(channel.lastWords);
  return said ?? within(REASON_MS, lastRefusal(channel));
}

function refusalIn(text: string): Fault | undefined {
  try {
    return refusalOfTarget(JSON.parse(text));
  } catch {
    // Not JSON, so not a refusal: the caller reports the unexpected message.
    return undefined;
  }
}

export function refusalOfTarget(document: unknown): Fault | undefined {
  const { error, kind, remedy = {}, ...rest } = ArrivalSchema.safeParse(document).data ?? {};
  if (error === undefined) return undefined;
  return new Fault((kind ?? 'internal') as FaultKind, error, { ...mendedBy(remedy), ...receivedRefusal(rest) });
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
