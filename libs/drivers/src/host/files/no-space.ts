import { constants } from 'node:os';

/** Whether a full disk or quota has caused the error. Node has no `code` for EDQUOT, so this compares numbers. */
export function isOutOfSpace(error: unknown): boolean {
  if (typeof error !== 'object' || error === null) return false;
  const { errno, cause } = error as NodeJS.ErrnoException;
  return errno === -constants.errno.ENOSPC || errno === -constants.errno.EDQUOT || isOutOfSpace(cause);
}

/** For a write that can wait until there is space. @throws every other error */
export function ignoreOutOfSpace(error: unknown): void {
  if (!isOutOfSpace(error)) throw error;
}
