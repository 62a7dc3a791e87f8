import { X509Certificate } from 'node:crypto';
import { invalid } from '@incus/base/fault.js';
import { fingerprintOf } from '@incus/client/certificate-verdict.js';
import { certificateOf, pemTextOf } from '@incus/client/pem-file.js';

/** Weaker RSA keys are refused, as in Incus. */
const RSA_BITS_MIN = 2048;
/** Each handshake with a larger key takes the daemon's time. */
const RSA_BITS_MAX = 8192;

/** A certificate as the trust store keeps it. */
export interface ClientCertificate {
  readonly pem: string;
  readonly der: Buffer;
  /** Lower-case hex SHA-256 of the DER form. */
  readonly fingerprint: string;
  /** Empty when the subject has none. */
  readonly commonName: string;
}

/** @param base64 DER in base64, as requests carry it. @throws Fault `invalid` when it is no certificate or one we do not take. */
export function readBase64Certificate(base64: string, nowMs: number): ClientCertificate {
  const good = /^[A-Za-z0-9+/\r\n]*={0,2}[\r\n]*/.exec(base64)?.[0].length ?? 0;
  if (good < base64.length) throw invalid(`illegal base64 data at input byte ${good}`);
  return readCertificate(Buffer.from(base64, 'base64'), nowMs);
}

/** @throws Fault `invalid` */
export function readPemCertificate(pem: string, nowMs: number): ClientCertificate {
  const block = /-----BEGIN CERTIFICATE-----([A-Za-z0-9+/=\s]+)-----END CERTIFICATE-----/.exec(pem)?.[1];
  if (block === undefined) {
    certificateOf(pem, 'The certificate');
    throw invalid('Invalid PEM encoded certificate');
  }
  return readCertificate(Buffer.from(block, 'base64'), nowMs);
}

/** @throws Fault `invalid` */
export function readCertificate(der: Buffer, nowMs: number): ClientCertificate {
  const certificate = parse(der);
  if (nowMs < Date.parse(certificate.validFrom)) throw invalid("The provided certificate isn't valid yet");
  if (nowMs > Date.parse(certificate.validTo)) throw invalid('The provided certificate is expired');
  const { asymmetricKeyType, asymmetricKeyDetails } = certificate.publicKey;
  if (asymmetricKeyType === 'rsa' && (asymmetricKeyDetails?.modulusLength ?? 0) < RSA_BITS_MIN)
    throw invalid('RSA key is too weak (minimum of 2048bit)');
  if ((asymmetricKeyDetails?.modulusLength ?? 0) > RSA_BITS_MAX) throw invalid(`RSA key is too large (maximum of ${RSA_BITS_MAX}bit)`);
  return {
    pem: certificate.toString(),
    der: certificate.raw,
    fingerprint: fingerprintOf(certificate),
    commonName: /^CN=(.*)$/m.exec(certificate.subject)?.[1] ?? '',
  };
}

function parse(der: Buffer): X509Certificate {
  try {
    return new X509Certificate(der);
  } catch {
    if (isPrivateKey(der)) throw invalid('The provided certificate is a private key: were certificate and key swapped?');
    // The library's words name its own functions.
    throw invalid('Invalid certificate material: x509: malformed certificate');
  }
}

/** In DER, or as PEM that somebody encoded once more. */
function isPrivateKey(bytes: Buffer): boolean {
  try {
    return pemTextOf(bytes, '').includes('PRIVATE KEY-----');
  } catch {
    return false; // nor anything else that we know
  }
}
