import { hasStatus } from '@incus/client/api-error.js';

/** Undefined if the server answers 404. Every other failure is thrown: it does not say that the object is absent. */
export const ifFound = <T>(request: Promise<T>): Promise<T | undefined> =>
  request.catch((error: unknown) => {
    if (hasStatus(error, 404)) return undefined;
    throw error;
  });
