import { LOGIN_PROOF_PARAMETER } from '@incus/api/access/auth-login.js';
import { appendQuery, type CallOptions } from '@incus/client/calls.js';
import { FetchClient } from '@incus/client/fetch-client.js';
import { acrossLogins, loginHeaders, loginProof } from './login.js';
import { notify, notifyOfState } from './notifications.js';

/** A read does not fail at the end of a login, which would take its page and the drafts there along. It waits for the next login. */
class ConsoleClient extends FetchClient {
  override send(method: string, url: string, options: CallOptions = {}): Promise<Response> {
    const send = (): Promise<Response> => super.send(method, url, options);
    return method === 'GET' || method === 'HEAD' ? acrossLogins(send, options.signal) : send();
  }
}

export const client: FetchClient = new ConsoleClient({
  headers: loginHeaders,
  onWarning: (text, isOfRead) => (isOfRead ? notifyOfState(text) : notify(text, 'warning')),
});

const withProof = (url: string): string => appendQuery(url, { [LOGIN_PROOF_PARAMETER]: loginProof.get() });

export function openSocket(url: string): WebSocket {
  const socket = new WebSocket(`${location.origin.replace(/^http/, 'ws')}${withProof(url)}`);
  socket.binaryType = 'arraybuffer';
  return socket;
}

/**
 * Lets the browser save a reply as a file, without holding it in memory.
 * @throws ApiError if the server refuses, which a download by itself would not show
 */
export async function download(url: string, fileName: string | ((headers: Headers) => string)): Promise<void> {
  const { body, headers } = await client.send('GET', url);
  await body?.cancel();
  Object.assign(document.createElement('a'), {
    href: withProof(url),
    download: typeof fileName === 'string' ? fileName : fileName(headers),
  }).click();
}
