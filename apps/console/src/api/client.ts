import { LOGIN_PROOF_HEADER, LOGIN_PROOF_PARAMETER } from '@incus/api/access/auth-login.js';
import { appendQuery } from '@incus/client/calls.js';
import { FetchClient } from '@incus/client/fetch-client.js';
import { notify, notifyOfState } from './notifications.js';

const PROOF_KEY = 'incus.login';

/** The page's half of a login by link or passkey. Browsers with a certificate or an OIDC login have none. */
export const loginProof = {
  get: (): string | undefined => localStorage.getItem(PROOF_KEY) ?? undefined,
  set: (proof: string): void => localStorage.setItem(PROOF_KEY, proof),
  clear: (): void => localStorage.removeItem(PROOF_KEY),
};

export function loginHeaders(): Record<string, string> {
  const proof = loginProof.get();
  return proof === undefined ? {} : { [LOGIN_PROOF_HEADER]: proof };
}

export const client = new FetchClient({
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
