import { X509Certificate } from 'node:crypto';
import type { Holder } from '@incus/db/repositories/access/auth-holders.js';
import { getCertificate } from '@incus/db/repositories/access/certificates.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { TrustStore } from '../../core/access/trust.js';

/** The moment in milliseconds after which a holder has no login: the end of its certificate. 0 if that is refused. */
export function endOfHolder(view: View, trust: TrustStore, { kind, holder }: Holder): number {
  if (kind !== 'tls') return Number.POSITIVE_INFINITY;
  const { validTo } = new X509Certificate(getCertificate(view, holder).certificate);
  return trust.problemOf(holder) === undefined ? Date.parse(validTo) : 0;
}
