/** The CA that signs private names, and every other host until it has a better certificate. */
import { createECDH, createHash, createPrivateKey, X509Certificate } from 'node:crypto';
import { caDomains, parseDomains } from '@incus/api/ingress/domains.js';
import { attribute, bitString, der, extension, integer, OID, oid, pem, sequence, signCertificate } from '@incus/client/x509.js';
import {
  type CertificateFacts,
  findRouteCa,
  pinRouteCa,
  replaceRouteCaCertificate,
} from '@incus/db/repositories/ingress/route-certificates.repository.js';
import { readSettings } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { KeyPair } from '@incus/drivers/acme/lego.js';
import { factsOf } from './certificate-facts.js';

const DAY_MS = 24 * 3600_000;
/** Apple refuses more than 825 days from any CA. */
const LEAF_MS = 365 * DAY_MS;
/** Fixed, so that a wrong clock at its creation does no lasting harm. */
const CA_VALIDITY = { from: new Date('2020-01-01'), until: new Date('2100-01-01') };
const COMMON_NAME_MAX = 64;

/** P-256. `generateKeyPair` spends many times longer in OpenSSL's encoders than on the key. */
function newKeys(): { publicKey: Buffer; privateKey: string } {
  const keys = createECDH('prime256v1');
  const point = bitString(keys.generateKeys());
  const curve = oid(OID.prime256v1);
  const secret = Buffer.from(keys.getPrivateKey('hex').padStart(64, '0'), 'hex');
  return {
    publicKey: sequence(sequence(oid(OID.ecPublicKey), curve), point),
    privateKey: pem('EC PRIVATE KEY', sequence(integer(Buffer.from([1])), der(0x04, secret), der(0xa0, curve), der(0xa1, point))),
  };
}

const wholeSeconds = (ms: number): number => ms - (ms % 1000);
const keyIdOf = (publicKey: Buffer): Buffer => createHash('sha256').update(publicKey).digest().subarray(0, 20);
const nameOf = (commonName: string): Buffer => sequence(attribute(OID.commonName, commonName));
/** A client may trust several clusters, so each has its own name. */
const caNameOf = (keyId: Buffer): Buffer => nameOf(`Incus route CA ${keyId.toString('hex', 0, 4)}`);
const forServers = (): Buffer => extension(OID.extendedKeyUsage, false, sequence(oid(OID.serverAuth)));

const ALL_ADDRESSES = [Buffer.alloc(8), Buffer.alloc(32)];

/** Whoever gets the key could otherwise pose as any site to the clients that trust it. */
function nameConstraints(view: View): Buffer {
  const domains = caDomains(parseDomains(readSettings(view).text('ingress.private_domains')));
  const permitted = domains.map((domain) => sequence(der(0x82, Buffer.from(domain))));
  const excluded = ALL_ADDRESSES.map((subnet) => sequence(der(0x87, subnet)));
  return extension(OID.nameConstraints, true, sequence(der(0xa0, ...permitted), der(0xa1, ...excluded)));
}

function caCertificate(publicKey: Buffer, key: string, constraints: Buffer): string {
  const name = caNameOf(keyIdOf(publicKey));
  const extensions = [
    extension(OID.basicConstraints, true, sequence(der(0x01, Buffer.from([0xff])), integer(Buffer.from([0])))), // a CA with none below it
    extension(OID.keyUsage, true, bitString(Buffer.from([0x06]), 1)), // signs certificates and CRLs
    forServers(),
    constraints,
    extension(OID.subjectKeyIdentifier, false, der(0x04, keyIdOf(publicKey))),
  ];
  return signCertificate({ issuer: name, subject: name, ...CA_VALIDITY, publicKey, extensions }, createPrivateKey(key));
}

/** Creates it at the first call. */
export async function clusterCa(store: Store): Promise<KeyPair> {
  const stored = store.readNow(findRouteCa);
  if (stored !== undefined) return stored;
  const { publicKey, privateKey: key } = newKeys();
  const certificate = caCertificate(publicKey, key, store.readNow(nameConstraints));
  return store.transaction(async (tx) => pinRouteCa(tx, { certificate, key }));
}

/** For clients. It is signed again when the private domains have changed. The key stays, so the earlier certificates keep working. */
export async function currentCaCertificate(store: Store): Promise<string> {
  const { certificate, key } = await clusterCa(store);
  const constraints = await store.read(nameConstraints);
  const stored = new X509Certificate(certificate);
  if (stored.raw.includes(constraints)) return certificate;
  const current = caCertificate(stored.publicKey.export({ type: 'spki', format: 'der' }), key, constraints);
  await store.transaction(async (tx) => replaceRouteCaCertificate(tx, current));
  return current;
}

/** The present. It is one instant, unless the system time has jumped: then either end may be right. */
export interface Present {
  readonly earliestMs: number;
  readonly latestMs: number;
}

/** Whether a leaf needs no successor. One that was stretched over a jump of the time gets one afterwards. */
export const isCurrentLeaf = ({ startsMs, expiresMs }: CertificateFacts, { earliestMs, latestMs }: Present): boolean =>
  startsMs <= earliestMs && latestMs < expiresMs - LEAF_MS / 3 && expiresMs - startsMs < latestMs - earliestMs + 2 * LEAF_MS;

/** The moments at which {@link isCurrentLeaf} changes. */
export const leafMoments = ({ startsMs, expiresMs }: CertificateFacts): number[] => [startsMs, expiresMs - LEAF_MS / 3];

export function signerOf(ca: KeyPair): (host: string, present: Present) => KeyPair & CertificateFacts {
  const caKey = createPrivateKey(ca.key);
  const caId = keyIdOf(new X509Certificate(ca.certificate).publicKey.export({ type: 'spki', format: 'der' }));
  const { issuer } = factsOf(ca.certificate);
  return (host, { earliestMs, latestMs }) => {
    const { publicKey, privateKey: key } = newKeys();
    const extensions = [
      extension(OID.basicConstraints, true, sequence()),
      extension(OID.keyUsage, true, bitString(Buffer.from([0x80]), 7)), // digital signature
      forServers(),
      extension(OID.subjectAltName, false, sequence(der(0x82, Buffer.from(host)))),
      extension(OID.subjectKeyIdentifier, false, der(0x04, keyIdOf(publicKey))),
      extension(OID.authorityKeyIdentifier, false, sequence(der(0x80, caId))),
    ];
    const subject = nameOf(host.length <= COMMON_NAME_MAX ? host : 'Incus route');
    // It begins a day early, for clients whose clock is behind.
    const startsMs = wholeSeconds(earliestMs - DAY_MS);
    const expiresMs = wholeSeconds(latestMs + LEAF_MS);
    const content = { issuer: caNameOf(caId), subject, from: new Date(startsMs), until: new Date(expiresMs), publicKey, extensions };
    const certificate = signCertificate(content, caKey);
    const fingerprint = createHash('sha256')
      .update(certificate.replace(/-----.*|\n/g, ''), 'base64')
      .digest('hex');
    return { certificate, key, fingerprint, names: [host], issuer, startsMs, expiresMs };
  };
}
