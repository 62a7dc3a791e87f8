/** Counts how the tries of each kind of step have ended. A kind that never succeeds tests only its refusals. */

/** `hopeless`: it had to fail, or a member was killed during it. */
export type Ending = 'succeeded' | 'refused' | 'hopeless';

export interface Try {
  readonly kind: string;
  readonly ending: Ending;
}

const REFUSALS_MAX = 15;
const TRIES_MAX = 100;

export const succeededKinds = (tries: readonly Try[]): string[] =>
  tries.filter(({ ending }) => ending === 'succeeded').map(({ kind }) => kind);

/** A finding for each kind that was tried too often for bad luck. */
export function neverSucceeded(tries: readonly Try[]): string[] {
  return [...new Set(tries.map(({ kind }) => kind))].flatMap((kind) => {
    const endings = tries.filter((one) => one.kind === kind).map(({ ending }) => ending);
    const isOften = endings.length >= TRIES_MAX || endings.filter((ending) => ending === 'refused').length >= REFUSALS_MAX;
    return isOften && !endings.includes('succeeded') ? `${kind}: it never succeeded in ${endings.length} tries` : [];
  });
}
