import type { IncomingMessage } from 'node:http';
import { LOGIN_PROOF_HEADER, LOGIN_PROOF_PARAMETER } from '@incus/api/access/auth-login.js';

const PREFIX = `${LOGIN_PROOF_PARAMETER}=`;

/** Moves the proof of a login from the query to its header, before routes, logs and other members see the URL. */
export function moveProofToHeader(request: Pick<IncomingMessage, 'url' | 'headers'>): void {
  const { url = '' } = request;
  const at = url.includes(PREFIX) ? url.indexOf('?') : -1;
  if (at < 0) return;
  const parameters = url.slice(at + 1).split('&');
  const proof = parameters.find((parameter) => parameter.startsWith(PREFIX));
  if (proof === undefined) return;
  const others = parameters.filter((parameter) => !parameter.startsWith(PREFIX));
  request.url = others.length === 0 ? url.slice(0, at) : `${url.slice(0, at)}?${others.join('&')}`;
  request.headers[LOGIN_PROOF_HEADER] ??= proof.slice(PREFIX.length);
}
