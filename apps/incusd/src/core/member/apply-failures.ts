import { publicMessageOf } from '@incus/base/fault.js';

/** An object of the database that has a part on each member's host. */
export interface AppliedObject {
  readonly type: 'network' | 'network_address_set' | 'instance' | 'storage_pool';
  /** Empty for a storage pool. */
  readonly project: string;
  readonly name: string;
}

/** An object whose part on one member is not as the database says. Members send these to each other. */
export interface ApplyFailure extends AppliedObject {
  readonly reason: string;
  /** The revision of the database at which the member first saw the content that it cannot apply. */
  readonly revision: number;
}

/**
 * The objects that a reconciler could not apply. A failure keeps its revision while the wanted content stays the same, so a request
 * can tell the failures of its own change from older ones.
 */
export class ApplyFailures {
  private readonly failures = new Map<string, { readonly failure: ApplyFailure; readonly wanted: string }>();

  /** @param wanted Any text that changes when the content to apply does. */
  note(object: AppliedObject, error: unknown, { wanted, revision }: { readonly wanted: string; readonly revision: number }): void {
    const known = this.failures.get(keyOf(object));
    const since = known?.wanted === wanted ? known.failure.revision : revision;
    this.failures.set(keyOf(object), { failure: { ...object, reason: publicMessageOf(error), revision: since }, wanted });
  }

  clear(object: AppliedObject): void {
    this.failures.delete(keyOf(object));
  }

  /** Forgets the failures of objects that no longer exist. */
  keepOnly(objects: readonly AppliedObject[]): void {
    if (this.failures.size === 0) return;
    const kept = new Set(objects.map(keyOf));
    for (const key of this.failures.keys()) if (!kept.has(key)) this.failures.delete(key);
  }

  get all(): ApplyFailure[] {
    return [...this.failures.values()].map(({ failure }) => failure);
  }
}

const keyOf = ({ type, project, name }: AppliedObject): string => JSON.stringify([type, project, name]);
