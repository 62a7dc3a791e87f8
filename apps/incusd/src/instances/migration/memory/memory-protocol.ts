import { z } from 'zod';

/**
 * The memory of a moving container has a websocket of its own, beside that of its volumes. The source sends the offer, the pages of the
 * running container, and then its saved state. The target answers each, or sends its error. It keeps the state in memory until the
 * connection closes.
 */
export const MemoryOfferSchema = z.object({
  instance: z.number().int(),
  sender: z.number().int(),
  token: z.string().regex(/^[0-9a-f]+$/),
  /** Neither the pages nor the state are larger. */
  bytes: z.number().int().positive(),
});
export type MemoryOffer = z.infer<typeof MemoryOfferSchema>;
