/** A member tells each of the others which types of events its listeners want (decision 128). */
import type { WebSocket } from 'ws';
import { listItems } from '@incus/api/values/go-text.js';

/** The types at first, with commas between them. Each message on the stream replaces them. */
export const WANTED_PARAMETER = 'x-wanted';
/** In the answer to the handshake. Without it, a member of release 0.5.0 never changes its types. */
export const WANTED_HEADER = 'x-incus-wanted';

/**
 * Keeps `types` as the member wants them.
 * @param allowed Those that the request has asked for.
 * @param onOperations Called when operations are wanted again.
 */
export function followWanted(socket: WebSocket, types: Set<string>, allowed: readonly string[], onOperations: () => void): void {
  socket.on('message', (data: Buffer) => {
    const hadOperations = types.has('operation');
    types.clear();
    for (const type of wantedOf(data.toString('utf8'), allowed)) types.add(type);
    if (!hadOperations && types.has('operation')) onOperations();
  });
}

export const wantedOf = (text: string, allowed: readonly string[]): string[] => listItems(text).filter((type) => allowed.includes(type));
