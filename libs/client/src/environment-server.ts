import { existsSync, readFileSync } from 'node:fs';
import { messageOf } from '@incus/base/fault.js';
import { apiTokenOf, bareToken } from './token-text.js';

type Env = Readonly<Record<string, string | undefined>>;

/** How to recognize the server of `INCUS_URL`, and the token for it. */
export interface EnvironmentAccess {
  readonly token: string;
  readonly serverCertificate: string | undefined;
  readonly serverFingerprint: string | undefined;
}

/** The Base64 of `{"`. Scripts keep a trust token in `INCUS_TOKEN` for `incus remote add`. */
const TRUST_TOKEN_START = 'eyJ';

/**
 * The addresses in `INCUS_URL`, if `INCUS_TOKEN` is meant for them. An empty token counts, so that a job without its secret fails
 * instead of using a different server.
 */
export function environmentUrls({ INCUS_URL: urls = '', INCUS_TOKEN: token }: Env): string[] | undefined {
  if (urls.trim() === '' || token === undefined || bareToken(token).startsWith(TRUST_TOKEN_START)) return undefined;
  return urls.split(',').map((url) => url.trim());
}

/** @throws Error that names the variable with a wrong value */
export function environmentAccess(env: Env): EnvironmentAccess {
  if (environmentUrls(env)?.some((url) => !/^https:\/\/[^\s/@?#]+\/?$/.test(url)))
    throw new Error('Invalid INCUS_URL: use https://HOST:PORT, or several of them with commas');
  const { INCUS_TOKEN: token = '', INCUS_SERVER_CERT: certificate, INCUS_SERVER_FINGERPRINT: fingerprint } = env;
  apiTokenOf(token, 'INCUS_TOKEN');
  return { token, serverCertificate: certificate ? pemOf(certificate) : undefined, serverFingerprint: fingerprint || undefined };
}

function pemOf(value: string): string {
  if (value.includes('-----BEGIN')) return value;
  if (!existsSync(value)) throw new Error('INCUS_SERVER_CERT is neither a certificate in PEM nor the path of a file');
  try {
    return readFileSync(value, 'utf8');
  } catch (cause) {
    throw new Error(`Cannot read INCUS_SERVER_CERT: ${messageOf(cause)}`, { cause });
  }
}
