import { X509Certificate } from 'node:crypto';
import type { JWTPayload } from 'jose';
import { listCertificates } from '@incus/db/repositories/access/certificates.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Verified } from './verified.js';

/** What the keys of client certificates can sign with; the stock client uses the first two. */
const ALGORITHMS = ['ES384', 'RS256', 'ES256', 'ES512', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512', 'EdDSA'];

/** Tokens that clients sign themselves, with the key of their certificate: for programs that cannot show it (`auth_tls_jwt`). */
export class KeyTokens {
  constructor(
    private readonly store: Store,
    private readonly verified: Verified,
    private readonly nowMs: () => number,
  ) {}

  /** @returns The fingerprint of the certificate; undefined for a token that none of the trusted clients signed, or an expired one. */
  async signer(token: string): Promise<string | undefined> {
    const { iss = '', sub = '' } = claimsOf(token) ?? {};
    // With an issuer it is one of OpenID Connect.
    if (iss !== '' || sub === '') return undefined;
    const holder = this.store.readNow(listCertificates).find(({ fingerprint, type }) => fingerprint === sub && type === 'client');
    if (holder === undefined) return undefined;
    try {
      await this.verified.of(token, async () => {
        const { jwtVerify } = await import('jose');
        const { publicKey } = new X509Certificate(holder.certificate);
        return (await jwtVerify(token, publicKey, { algorithms: ALGORITHMS, currentDate: new Date(this.nowMs()) })).payload;
      });
      return sub;
    } catch {
      return undefined; // as clients know it: whoever signs wrongly is a stranger
    }
  }
}

/** What a JWT says of itself, before anybody checked it. @returns Undefined for anything else. */
function claimsOf(token: string): JWTPayload | undefined {
  const [, claims = '', signature] = token.split('.');
  if (signature === undefined) return undefined;
  try {
    const said: unknown = JSON.parse(Buffer.from(claims, 'base64url').toString());
    return typeof said === 'object' && said !== null ? (said as JWTPayload) : undefined;
  } catch {
    return undefined;
  }
}
