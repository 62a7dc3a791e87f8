import { LOGIN_PROOF_PARAMETER } from '@incus/api/access/auth-login.js';
import { appendQuery, type CallOptions, type Versioned } from '@incus/client/calls.js';
import { FetchClient } from '@incus/client/fetch-client.js';
import { acrossLogins, loginHeaders, loginProof } from './login.js';
import { notify, notifyOfState } from './notifications.js';
import { WANT_IDS_HEADER } from '@incus/api/values/object-ids.js';
import { dialogObjects } from './dialog-objects.js';

/** A read does not fail at the end of a login, which would take its page and the drafts there along. It waits for the next login. */
class ConsoleClient extends FetchClient {
  override async get<T>(url: string, options: CallOptions = {}): Promise<Versioned<T>> {
    const { envelope, etag } = await this.call<T>('GET', url, { ...options, headers: { ...options.headers, [WANT_IDS_HEADER]: '1' } });
    dialogObjects.get()?.add(envelope.x_ids);
    return { value: envelope.metadata, etag, ids: envelope.x_ids };
  }

  override async send(method: string, url: string, options: CallOptions = {}): Promise<Response> {
    if (method === 'GET' || method === 'HEAD') return acrossLogins(() => super.send(method, url, options), options.signal);
    const seen = dialogObjects.get();
    const expected = seen?.headersFor(appendQuery(url, options.query ?? {}), options.body);
    const response = await super.send(method, url, { ...options, headers: { ...expected, ...options.headers } });
    if (method === 'DELETE' && response.status === 200) seen?.forget(url);
    return response;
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
