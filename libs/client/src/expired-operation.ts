import type { Operation } from '@incus/api/server/operation.js';
import { ApiError } from './api-error.js';
import { type CallOptions, path, type Versioned } from './calls.js';

interface Reader {
  get<T>(url: string, options?: CallOptions): Promise<Versioned<T>>;
}

/** A server forgets an operation 5 s after its end. The status alone does not tell: work that lacked something fails with 404, too. */
export const hasExpired = (error: unknown): boolean =>
  error instanceof ApiError && error.status === 404 && error.message === 'Operation not found';

/** The outcome from the history. @throws ApiError 404 if the server has none, as stock Incus does */
export async function expiredOperation(client: Reader, id: string, signal?: AbortSignal): Promise<Operation> {
  try {
    return (await client.get<Operation>(path`/1.0/x-operations/${id}`, { signal })).value;
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    const reason = error.status === 404 ? 'the server no longer has its result' : `its result could not be read: ${error.message}`;
    throw new ApiError(error.status, `Operation not found. It may have succeeded, but ${reason}`, error.envelope);
  }
}
