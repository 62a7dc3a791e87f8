/** How the target of a transfer between members reports an error to the source. */
import { z } from 'zod';
import { Fault, type FaultKind, publicMessageOf } from '@incus/base/fault.js';
import { mendedBy, type Remedy, remedyOf } from '@incus/base/remedy.js';
import { receivedRefusal, type Relayed, relayedRefusal } from '@incus/base/standard-refusal.js';
import { within } from '@incus/base/within.js';
import { type Channel, receiveDocument } from '@incus/drivers/storage/transport/channel.js';

export const RefusalSchema = z.object({
  error: z.string().optional(),
  kind: z.string().optional(),
  remedy: z.custom<Remedy>().optional(),
  x_refusal: z.string().optional(),
});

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
  const { error, kind, remedy = {}, ...rest } = RefusalSchema.safeParse(document).data ?? {};
  if (error === undefined) return undefined;
  return new Fault((kind ?? 'internal') as FaultKind, error, { ...mendedBy(remedy), ...receivedRefusal(rest) });
}
