import { type ApiToken, parseApiToken } from '@incus/api/access/api-token-text.js';

/** A token without what files, mail and terminals add: white space, line breaks and a byte-order mark, also an undecodable one. */
export const bareToken = (text: string): string => text.replace(/[\s\ufffd]/g, '');

/** A token as Base64 of its JSON. It needs no `Buffer`, which browsers lack. */
export const encodeToken = (token: object): string => btoa(String.fromCharCode(...new TextEncoder().encode(JSON.stringify(token))));

/** @param origin Names the text in the error, which never shows the text itself. */
export function apiTokenOf(text: string, origin = 'The token'): ApiToken {
  const bare = bareToken(text);
  const token = parseApiToken(bare);
  if (token !== undefined) return token;
  throw new TypeError(`${origin} is ${bare === '' ? 'empty' : 'not a complete API token'}. Create one with "incus auth token create"`);
}
