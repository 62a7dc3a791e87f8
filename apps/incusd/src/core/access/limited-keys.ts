import { X509Certificate } from 'node:crypto';
import {
  type CertificateRecord,
  forgetRetiredCertificate,
  listCertificates,
  listRetiredCertificates,
  retireCertificate,
} from '@incus/db/repositories/access/certificates.repository.js';
import type { Tx, View } from '@incus/db/store/store.js';

/**
 * With `core.trust_ca_certificates`, a certificate of the CA that is not in the trust store has full access. That must not apply to
 * a key that is limited, or was limited when its certificate was renewed, replaced or removed.
 */

const isLimited = ({ restricted, type }: CertificateRecord): boolean => restricted || type === 'metrics';

/** Keys are compared, not fingerprints: anybody can encode an ECDSA signature differently, which changes the fingerprint. */
export const publicKeyOf = (certificate: string | Buffer): string =>
  new X509Certificate(certificate).publicKey.export({ type: 'spki', format: 'der' }).toString('base64');

export const limitedKeys = (view: View): ReadonlySet<string> =>
  new Set(
    [...listCertificates(view).filter(isLimited), ...listRetiredCertificates(view)].map(({ certificate }) => publicKeyOf(certificate)),
  );

/** Keeps the key of a certificate that has left the trust store limited, until the certificate expires. */
export function keepLimited(tx: Tx, former: CertificateRecord, nowMs: number): void {
  if (!isLimited(former)) return;
  for (const { fingerprint, certificate } of listRetiredCertificates(tx))
    if (Date.parse(new X509Certificate(certificate).validTo) < nowMs) forgetRetiredCertificate(tx, fingerprint);
  retireCertificate(tx, former);
}
