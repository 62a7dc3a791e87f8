/** Certificates from outside. The proxy gets only what OpenSSL has loaded here, and written again. */
import { type KeyObject, sign, verify, type X509Certificate } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import { Fault, invalid, messageOf } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import type { RouteCertificatesPost } from '@incus/api/ingress/route-certificate.js';
import { certificateOf, privateKeyOf, refuseExpired } from '@incus/client/pem-file.js';
import type { CertificateFacts } from '@incus/db/repositories/ingress/route-certificates.repository.js';
import type { KeyPair } from '@incus/drivers/acme/lego.js';
import { factsOf } from './certificate-facts.js';

const TEXT_MAX = 64 * 1024;
const CERTIFICATES_MAX = 10;
/** HAProxy's runtime API takes one buffer of 16 KiB. */
const PEM_MAX = 12 * 1024;
const SERVER_AUTH = '1.3.6.1.5.5.7.3.1';
const STRONG_SIGNATURES = ['SHA-256', 'SHA-384', 'SHA-512', 'EdDSA', 'Ed25519', 'Ed448'];

export interface ReadCertificate extends CertificateFacts, KeyPair {
  /** A CA has signed it, and the files have no certificate of that CA. */
  readonly lacksIssuer: boolean;
}

/** Takes certificates and key in any order, in either field. @throws Fault `invalid`, which quotes nothing of the key */
export async function readCertificateFiles({ certificate, key = '' }: RouteCertificatesPost, nowMs: number): Promise<ReadCertificate> {
  try {
    return await read(`${certificate}\n${key}`, nowMs);
  } catch (error) {
    const text = error instanceof Fault ? error.message : `The certificate cannot be used: ${messageOf(error)}`;
    throw invalid(
      text,
      because('invalid-value', 'certificate', { label: "Use the server's certificate, its chain and its unencrypted key, in PEM" }),
    );
  }
}

async function read(text: string, nowMs: number): Promise<ReadCertificate> {
  if (text.length > TEXT_MAX) throw invalid(`Certificate and key are larger than ${TEXT_MAX / 1024} KiB`);
  const blocks = blocksOf(text);
  const pems = blocks.filter((block) => /^-----BEGIN [A-Z0-9 ]*CERTIFICATE-/.test(block));
  if (pems.length > CERTIFICATES_MAX) throw invalid(`The chain has more than ${CERTIFICATES_MAX} certificates`);
  const keys = blocks.filter((block) => block.includes('PRIVATE KEY-----'));
  if (pems.length === 0) certificateOf(blocks.filter((block) => !keys.includes(block)).join(''), 'The upload');
  // Of a certificate and its renewal, or of two cross-signed CAs, the later one counts.
  const all = pems.map((pem) => certificateOf(pem, 'The upload')).sort((a, b) => Date.parse(b.validTo) - Date.parse(a.validTo));
  if (keys.length > 1) throw invalid('The upload has several private keys');
  const privateKey = privateKeyOf(keys[0] ?? '', 'The upload');
  const leaf = leafOf(all, privateKey);
  refuseExpired(leaf, 'The certificate', nowMs);
  const chain = chainOf(leaf, all);
  // Clients have the root, whose own signature may be weak.
  const served = chain.filter((one) => one === leaf || one.subject !== one.issuer);
  const certificate = served.join('');
  const key = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
  const facts = factsOf(certificate);
  if (Number.isNaN(facts.startsMs + facts.expiresMs)) throw invalid('The certificate has invalid dates');
  if (facts.names.length === 0) throw invalid('The certificate has no DNS name in subjectAltName. Browsers ignore the common name');
  requireLoadable({ certificate, key });
  await requireStrongSignatures(served);
  return { ...facts, certificate, key, lacksIssuer: chain.length === 1 && leaf.subject !== leaf.issuer };
}

/** Without the text around them, and whatever editors and `cat` have done to the line ends. */
function blocksOf(text: string): string[] {
  const blocks = text
    .split('-----BEGIN ')
    .slice(1)
    .map((rest) => {
      const [, label, body = ''] = /^([A-Z0-9 ]{1,40})-----([^]*?)-----END \1-----/.exec(rest) ?? [];
      if (label === undefined) throw invalid('The upload is cut short: a line "-----END" is missing');
      const lines = body.includes('ENCRYPTED') ? body : body.replace(/\s/g, '').replace(/.{1,64}/g, '$&\n');
      return `-----BEGIN ${label}-----\n${lines}-----END ${label}-----\n`;
    });
  return [...new Set(blocks)];
}

function leafOf(all: readonly X509Certificate[], key: KeyObject): X509Certificate {
  const { modulusLength = 0, namedCurve } = key.asymmetricKeyDetails ?? {};
  // Browsers take no other curves. Each handshake with a larger RSA key would cost the proxy of all projects too much.
  const isUsual =
    key.asymmetricKeyType === 'rsa'
      ? modulusLength >= 2048 && modulusLength <= 4096
      : namedCurve === 'prime256v1' || namedCurve === 'secp384r1';
  if (!isUsual) throw invalid('The key must be RSA with 2048 to 4096 bits, or ECDSA with P-256 or P-384');
  const leaf = all.find((one) => one.checkPrivateKey(key));
  // That compares only the public halves.
  if (leaf === undefined || !verify('sha256', leaf.raw, leaf.publicKey, sign('sha256', leaf.raw, key)))
    throw invalid('The private key does not belong to the certificate');
  const { keyUsage = [SERVER_AUTH] } = leaf as Partial<X509Certificate>;
  if (!keyUsage.includes(SERVER_AUTH)) throw invalid('The certificate is not for servers: its extended key usage lacks serverAuth');
  return leaf;
}

function chainOf(certificate: X509Certificate, all: readonly X509Certificate[]): X509Certificate[] {
  const others = all.filter((one) => one !== certificate);
  const issuers = others.filter((one) => certificate.checkIssued(one));
  const issuer = issuers.find((one) => one.subject !== one.issuer) ?? issuers[0];
  return [certificate, ...(issuer === undefined ? [] : chainOf(issuer, others))];
}

function requireLoadable({ certificate, key }: KeyPair): void {
  if (certificate.length + key.length > PEM_MAX) throw invalid(`Certificate, chain and key are larger than ${PEM_MAX / 1024} KiB`);
  try {
    // The security level of Debian and Ubuntu.
    createSecureContext({ cert: certificate, key, ciphers: 'DEFAULT:@SECLEVEL=2' });
  } catch (error) {
    if (!/too (weak|small)/.test(messageOf(error))) throw error;
    throw invalid('The certificate or its chain is too weak: it has a signature with SHA-1 or MD5, or an RSA key below 2048 bits');
  }
}

/** A newer OpenSSL than the proxy's loads a certificate whatever its signature is. */
async function requireStrongSignatures(chain: readonly X509Certificate[]): Promise<void> {
  await import('reflect-metadata');
  const x509 = await import('@peculiar/x509');
  for (const { raw } of chain) {
    const algorithm: { name?: string; hash?: { name: string } } = new x509.X509Certificate(raw).signatureAlgorithm;
    const { name = '' } = algorithm.hash ?? algorithm;
    if (!STRONG_SIGNATURES.includes(name))
      throw invalid(`The certificate or its chain has a signature that is too weak or unknown (${name}). Have it signed with SHA-256`);
  }
}
