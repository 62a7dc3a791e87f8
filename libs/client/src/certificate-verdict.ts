/** The one check of a peer's certificate: for the daemon's clients at each request, and for the client's server at each connection. */
import { createHash, type X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { CLOCK_TOLERANCE_MS } from '@incus/base/clock.js';

export interface Revocations {
  /** Serial numbers, as {@link plainSerial} writes them. */
  readonly serials: ReadonlySet<string>;
  readonly fromMs: number;
  /** The time of the next update. A list that is older may lack revocations. */
  readonly untilMs: number;
}

export interface CertificateRules {
  /** A certificate of the CA must be for it. One that a user has chosen need not. */
  readonly purpose: keyof typeof PURPOSES;
  /** The fingerprint of a certificate that needs no CA. */
  readonly pin?: string | undefined;
  /** It must have issued every other certificate. With neither this nor a pin, the caller has recognized the certificate. */
  readonly authority?: X509Certificate | undefined;
  /** A certificate of the CA must be valid for one of these names or addresses. */
  readonly hosts?: readonly string[] | undefined;
  readonly revocations?: Revocations | undefined;
}

/** The parsed part of a check, which can be kept. @returns Why the certificate is refused at that time; undefined if it is good. */
export type Verdict = (nowMs: number) => string | undefined;

/** The extended key usages. */
const PURPOSES = { server: '1.3.6.1.5.5.7.3.1', client: '1.3.6.1.5.5.7.3.2' } as const;
const ANY_PURPOSE = '2.5.29.37.0';

/** The OID of that extension in DER. Node does not read it, and to ignore it would let such a CA issue any name. */
const NAME_CONSTRAINTS = Buffer.from('0603551d1e', 'hex');

/** The longest chain between a certificate and its CA. */
const CHAIN_MAX = 5;

/** In the words of stock clients. */
export const UNKNOWN_AUTHORITY = 'certificate signed by unknown authority';

export const fingerprintOf = ({ raw }: X509Certificate): string => createHash('sha256').update(raw).digest('hex');

export const plainSerial = (hex: string): string => hex.toLowerCase().replace(/^0+(?=.)/, '');

export function judgeCertificate(certificate: X509Certificate, rules: CertificateRules): Verdict {
  const { purpose, pin, authority, hosts, revocations } = rules;
  const refuse =
    (reason: string): Verdict =>
    () =>
      reason;
  const isKnown = pin === undefined ? authority === undefined : pin === fingerprintOf(certificate);
  const chain = isKnown ? [certificate] : authority && chainTo(authority, certificate);
  if (chain === undefined) return refuse(UNKNOWN_AUTHORITY);
  if (!isKnown && !chain.slice(0, -1).every((one) => isFor(one, purpose))) return refuse(`certificate is not for a TLS ${purpose}`);
  if (!isKnown && hosts?.some((host) => isOfHost(certificate, host)) === false)
    return refuse(`certificate is not valid for ${hosts.join(' or ')}`);
  if (chain.slice(1, -1).some(({ raw }) => raw.includes(NAME_CONSTRAINTS)))
    return refuse('name constraints of an intermediate CA are not supported');
  if (chain.slice(0, -1).some(({ serialNumber }) => revocations?.serials.has(plainSerial(serialNumber))))
    return refuse('certificate has been revoked');
  const own = {
    fromMs: Math.max(...chain.map(({ validFromDate }) => validFromDate.getTime())),
    untilMs: Math.min(...chain.map(({ validToDate }) => validToDate.getTime())),
  };
  return (nowMs) => datesProblem('certificate', own, nowMs) ?? (revocations && datesProblem('revocation list', revocations, nowMs));
}

/** A fresh certificate must not fail on a host whose clock is a little behind that of its issuer. */
function datesProblem(subject: string, { fromMs, untilMs }: Omit<Revocations, 'serials'>, nowMs: number): string | undefined {
  if (nowMs > untilMs) return `${subject} has expired on ${new Date(untilMs).toISOString()}`;
  return nowMs < fromMs - CLOCK_TOLERANCE_MS ? `${subject} is not valid before ${new Date(fromMs).toISOString()}` : undefined;
}

function isFor(certificate: X509Certificate, purpose: CertificateRules['purpose']): boolean {
  const usages = certificate.keyUsage as readonly string[] | undefined;
  return usages === undefined || usages.includes(PURPOSES[purpose]) || usages.includes(ANY_PURPOSE);
}

const isOfHost = (certificate: X509Certificate, host: string): boolean =>
  (isIP(host) === 0 ? certificate.checkHost(host, { subject: 'never' }) : certificate.checkIP(host)) !== undefined;

const isIssuedBy = (certificate: X509Certificate, issuer: X509Certificate): boolean =>
  issuer.ca && certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey);

/** @returns The certificate, the issuers that were sent with it, and the CA. Undefined if they do not lead there. */
function chainTo(authority: X509Certificate, certificate: X509Certificate): X509Certificate[] | undefined {
  const chain = [certificate];
  for (let current = certificate; chain.length <= CHAIN_MAX; chain.push(current)) {
    if (isIssuedBy(current, authority)) return [...chain, authority];
    const issuer = current.issuerCertificate;
    if (issuer === undefined || !isIssuedBy(current, issuer)) return undefined;
    current = issuer;
  }
  return undefined;
}
