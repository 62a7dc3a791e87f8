/** Writes X.509 certificates, which Node can only read. */
import { type KeyObject, randomBytes, sign } from 'node:crypto';

export const OID = {
  ecPublicKeyWithSha384: '2a8648ce3d040303',
  ecPublicKey: '2a8648ce3d0201',
  prime256v1: '2a8648ce3d030107',
  organization: '55040a',
  commonName: '550403',
  keyUsage: '551d0f',
  extendedKeyUsage: '551d25',
  basicConstraints: '551d13',
  subjectAltName: '551d11',
  nameConstraints: '551d1e',
  subjectKeyIdentifier: '551d0e',
  authorityKeyIdentifier: '551d23',
  clientAuth: '2b06010505070302',
  serverAuth: '2b06010505070301',
};

/** DER: tag, length, content. */
export function der(tag: number, ...contents: readonly Uint8Array[]): Buffer {
  const content = Buffer.concat(contents);
  const { length } = content;
  const head = length < 128 ? [length] : length < 256 ? [0x81, length] : [0x82, length >> 8, length & 0xff];
  return Buffer.concat([Buffer.from([tag, ...head]), content]);
}

export const sequence = (...parts: readonly Uint8Array[]): Buffer => der(0x30, ...parts);
export const oid = (hex: string): Buffer => der(0x06, Buffer.from(hex, 'hex'));
const utf8 = (text: string): Buffer => der(0x0c, Buffer.from(text));
/** A positive number: no more leading zeros than the sign needs, as readers insist. */
export function integer(bytes: Uint8Array): Buffer {
  const first = bytes.findIndex((byte) => byte !== 0);
  const digits = first < 0 ? Buffer.from([0]) : Buffer.from(bytes.subarray(first));
  return (digits[0]! & 0x80) === 0 ? der(0x02, digits) : der(0x02, Buffer.from([0]), digits);
}
export const bitString = (bytes: Uint8Array, unusedBits = 0): Buffer => der(0x03, Buffer.from([unusedBits]), bytes);
export const attribute = (type: string, value: string): Buffer => der(0x31, sequence(oid(type), utf8(value)));
export const extension = (type: string, critical: boolean, value: Buffer): Buffer =>
  sequence(oid(type), ...(critical ? [der(0x01, Buffer.from([0xff]))] : []), der(0x04, value));

function time(date: Date): Buffer {
  const digits = date.toISOString().replace(/[-:T]|\.\d+/g, '');
  // UTCTime until 2049, GeneralizedTime from then on (RFC 5280 §4.1.2.5).
  return date.getUTCFullYear() < 2050 ? der(0x17, Buffer.from(digits.slice(2))) : der(0x18, Buffer.from(digits));
}

export const pem = (label: string, bytes: Buffer): string =>
  `-----BEGIN ${label}-----\n${bytes.toString('base64').replace(/(.{64})(?=.)/g, '$1\n')}\n-----END ${label}-----\n`;

/** Names, public key and extensions are in DER. */
export interface CertificateContent {
  readonly issuer: Buffer;
  readonly subject: Buffer;
  readonly from: Date;
  readonly until: Date;
  readonly publicKey: Buffer;
  readonly extensions: readonly Buffer[];
}

/** @param issuerKey For ECDSA. @returns PEM */
export function signCertificate(content: CertificateContent, issuerKey: KeyObject): string {
  const algorithm = sequence(oid(OID.ecPublicKeyWithSha384));
  const body = sequence(
    der(0xa0, integer(Buffer.from([2]))), // version 3
    integer(randomBytes(16)),
    algorithm,
    content.issuer,
    sequence(time(content.from), time(content.until)),
    content.subject,
    content.publicKey,
    der(0xa3, sequence(...content.extensions)),
  );
  return pem('CERTIFICATE', sequence(body, algorithm, bitString(sign('sha384', body, issuerKey))));
}
