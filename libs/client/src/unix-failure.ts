import { ConnectError } from './api-error.js';

/** In the words of the stock client, where it has some for the error. */
export function connectFailure(error: unknown, path: string): unknown {
  switch ((error as NodeJS.ErrnoException).code) {
    case 'ENOENT':
    case 'ECONNREFUSED':
      return new ConnectError(`The incus daemon doesn't appear to be started (socket path: ${path})`, { cause: error });
    case 'EACCES':
      return new ConnectError(`You don't have the needed permissions to talk to the incus daemon (socket path: ${path})`, { cause: error });
    default:
      return error;
  }
}
