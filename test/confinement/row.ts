/** The table's types, and how a row gets its result. */
import type { Bed } from './bed.js';
import type { Need } from './needs.js';

export interface Row {
  /** The restriction, from the general to the particular, such as `disk/volume/readonly/start`. */
  readonly id: string;
  /** What the host must have. Without it the row is skipped. */
  readonly needs?: Need | undefined;
}

export interface Result {
  /**
   * - `held`: the control succeeded, and no attempt on the restriction did.
   * - `lifted`: an attempt on the restriction succeeded.
   * - `refused`: the daemon does not accept the restriction.
   * - `void`: the control failed or the trial broke, so the row shows nothing.
   * - `skipped`: the host lacks what the row needs, or the daemon refuses to save its guest.
   */
  readonly outcome: 'held' | 'lifted' | 'refused' | 'void' | 'skipped';
  /** The attempts that succeeded, or the reason. */
  readonly detail?: string;
}

export type Results = Readonly<Record<string, Result>>;

/** Rows that share their guests. */
export interface Trial<R extends Row = Row> {
  readonly name: string;
  readonly rows: readonly R[];
  /** @param rows Those that this host can run. */
  play(bed: Bed, rows: readonly R[]): Promise<Results>;
}

export interface Successes {
  /** The names of all attempts, such as the ways into the container. */
  readonly tried: readonly string[];
  /** Those that succeeded without the restriction. */
  readonly control: readonly string[];
  /** Those that succeeded in spite of it. */
  readonly restricted: readonly string[];
}

export function resultOf({ tried, control, restricted }: Successes): Result {
  if (restricted.length > 0) return { outcome: 'lifted', detail: restricted.join(' ') };
  const unreal = tried.filter((attempt) => !control.includes(attempt));
  if (unreal.length > 0) return { outcome: 'void', detail: `The control failed: ${unreal.join(' ')}` };
  return tried.length > 0 ? { outcome: 'held' } : { outcome: 'void', detail: 'Nothing was tried' };
}

/** For a row with one attempt. Each flag says whether it succeeded. */
export const resultOfOne = (success: { readonly control: boolean; readonly restricted: boolean }): Result =>
  resultOf({ tried: ['attempt'], control: success.control ? ['attempt'] : [], restricted: success.restricted ? ['attempt'] : [] });

/** The daemon has not accepted a configuration, or has not started a guest with it. */
export class Refusal extends Error {
  get result(): Result {
    return { outcome: 'refused', detail: this.message };
  }
}

/** The daemon or CRIU has refused to save the memory of a guest. */
export class Unsaved extends Refusal {
  override get result(): Result {
    return { outcome: 'skipped', detail: this.message };
  }
}

/** @returns The result of the work, or the daemon's refusal. */
export async function orRefusal<T>(work: Promise<T>): Promise<T | Refusal> {
  try {
    return await work;
  } catch (error) {
    if (error instanceof Refusal) return error;
    throw error;
  }
}

/** The ID as one word of a file name. */
export const wordOf = (id: string): string => id.replaceAll('/', '_');
