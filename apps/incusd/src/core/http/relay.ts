import type { Duplex } from 'node:stream';
import { pipeline } from 'node:stream/promises';

/** Copies both ways until either side ends or fails, then closes both: the other has nothing left to say then. */
export async function relay(one: Duplex, other: Duplex): Promise<void> {
  await Promise.race([pipeline(one, other), pipeline(other, one)]).catch(() => undefined);
  one.destroy();
  other.destroy();
}
