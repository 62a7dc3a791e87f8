import { ApiError } from '@incus/client/api-error.js';
import type { IncusClient } from '@incus/client/incus-client.js';

let depth = 0;

export const isLooking = (): boolean => depth > 0;

/** For reads before a question or an editor. Later requests fail if a different object has the name of one that was read. */
export async function looking<T>(read: () => Promise<T>): Promise<T> {
  depth++;
  try {
    return await read();
  } finally {
    depth--;
  }
}

/** As {@link looking}, where the command needs nothing of the object. @throws ApiError if it was replaced since an earlier look */
export async function lookAt(client: IncusClient, url: string): Promise<void> {
  await looking(() => client.get(url)).catch((error: unknown) => {
    // The change may be possible without this read, and otherwise has its own error.
    if (!(error instanceof ApiError) || error.status === 409) throw error;
  });
}
