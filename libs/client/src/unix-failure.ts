import { ConnectError } from './api-error.js';
import { isLostConnection, lostConnectionText } from './lost-connection.js';

export const daemonAt = (path: string): string => `the incus daemon (socket path: ${path})`;

/** In the words of the stock client, where it has some for the error. */
export function connectFailure(error: unknown, path: string): unknown {
  const { code, syscall } = error as NodeJS.ErrnoException;
  if (isLostConnection(error)) return new ConnectError(lostConnectionText(daemonAt(path)), { cause: error });
  if (String(code).startsWith('HPE_')) return new ConnectError(`Got an invalid HTTP reply from ${daemonAt(path)}`, { cause: error });
  if (syscall !== 'connect') return error;
  switch (code) {
    case 'ENOENT':
    case 'ECONNREFUSED':
      return new ConnectError(`The incus daemon doesn't appear to be started (socket path: ${path})`, { cause: error });
    case 'EACCES':
      return new ConnectError(`You don't have the needed permissions to talk to the incus daemon (socket path: ${path})`, { cause: error });
    default:
      return new ConnectError(`Cannot connect to ${daemonAt(path)}: ${code}`, { cause: error });
  }
}
