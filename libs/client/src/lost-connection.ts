const LOST: ReadonlySet<unknown> = new Set(['ECONNRESET', 'EPIPE', 'ETIMEDOUT']);

/** Whether the error says that an established connection broke. */
export const isLostConnection = (error: unknown): boolean => LOST.has((error as NodeJS.ErrnoException).code);

export const lostConnectionText = (server: string): string =>
  `Lost the connection to ${server}. The request may have succeeded; check that the daemon is running`;

/** Puts the server's name into the errors of a reply body or an upgraded connection, where Node says only "aborted" or "ECONNRESET". */
export function nameServerInErrors(stream: NodeJS.EventEmitter, server: string): void {
  // The first listener: every reader of the stream gets the same error object afterwards.
  stream.prependListener('error', (error: Error) => {
    if (isLostConnection(error)) error.message = lostConnectionText(server);
  });
}

/** Which error to report when a request was sent again after its connection broke, and failed again. The first attempt may have arrived. */
export const errorOfRepeated = (method: string, first: unknown, second: unknown): unknown =>
  method === 'GET' || method === 'HEAD' || (second as Error).name === 'AbortError' ? second : first;
