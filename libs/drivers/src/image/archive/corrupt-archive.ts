import { Fault, invalid } from '@incus/base/fault.js';

const PREFIX = 'Corrupt image archive: ';

/** An archive, of an image or a backup, that is not as its format wants it. */
export const corrupt = (what: string): Fault => invalid(`${PREFIX}${what}`);

/** The reason that was passed to {@link corrupt}, if that created the error. */
export const corruptionOf = (error: unknown): string | undefined =>
  error instanceof Fault && error.message.startsWith(PREFIX) ? error.message.slice(PREFIX.length) : undefined;
