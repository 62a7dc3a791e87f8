import { createHash, X509Certificate } from 'node:crypto';
import type { SecureContextOptions } from 'node:tls';
import { certificateOwner, selfSignedCertificate } from '@incus/client/self-signed.js';
import { existsSync, renameSync, rmSync, writeFileSync } from '@incus/drivers/host/lanes/blocking.js';
import { readFile } from '@incus/drivers/host/lanes/files.js';
import { port } from '../port.js';

/** The certificate this server shows, in PEM, and what identifies it. */
export interface ServerCertificate {
  readonly certificate: string;
  readonly key: string;
  /** Lower-case hex SHA-256 of the DER form. */
  readonly fingerprint: string;
}
export const ServerCertificate = port('ServerCertificate');
/** What this member shows to the other members of its cluster: its own, where clients see the cluster's. */
export const MemberIdentity = port('MemberIdentity');

/** A certificate that can be replaced while the daemon runs: by the operator, or when this server enters a cluster. */
export class ShownCertificate implements ServerCertificate {
  private others: readonly string[] = [];
  private readonly watchers = new Set<() => void>();

  constructor(private current: ServerCertificate) {}

  /** Fingerprints by which other members may show that they are the cluster's, while it is being replaced. */
  get accepted(): readonly string[] {
    return [this.fingerprint, ...this.others];
  }

  alsoAccept(fingerprints: readonly string[]): void {
    this.others = fingerprints;
  }

  get certificate(): string {
    return this.current.certificate;
  }

  get key(): string {
    return this.current.key;
  }

  get fingerprint(): string {
    return this.current.fingerprint;
  }

  replace(current: ServerCertificate): void {
    this.current = current;
    for (const changed of this.watchers) changed();
  }

  /** @returns What ends the calls. */
  watch(changed: () => void): () => void {
    this.watchers.add(changed);
    return () => void this.watchers.delete(changed);
  }
}

/** Reads the server's own certificate; the first start makes one: self-signed ECDSA P-384, ten years, as Incus does. */
export async function loadOrCreateCertificate(paths: CertificatePaths, hostName: string): Promise<ServerCertificate> {
  finishReplacement(paths);
  const found = await loadCertificate(paths);
  if (found !== undefined) return found;
  const made = createCertificate(hostName);
  replaceCertificate(paths, made);
  return made;
}

/** @returns Undefined when there is none. */
export async function loadCertificate(paths: CertificatePaths): Promise<ServerCertificate | undefined> {
  if (!existsSync(paths.certificate) || !existsSync(paths.key)) return undefined;
  const [certificate, key] = await Promise.all([readFile(paths.certificate, 'utf8'), readFile(paths.key, 'utf8')]);
  return { certificate, key, fingerprint: fingerprintOfPem(certificate) };
}

const staged = (path: string): string => `${path}.staged`;

/** Replaces both files or neither, also on a full disk or in a crash. Synchronous, so that two replacements do not mix. */
export function replaceCertificate(paths: CertificatePaths, { certificate, key }: Omit<ServerCertificate, 'fingerprint'>): void {
  try {
    writeFileSync(staged(paths.key), key, { mode: 0o600, flush: true });
    writeFileSync(staged(paths.certificate), certificate, { mode: 0o644, flush: true });
    renameSync(staged(paths.key), paths.key);
  } finally {
    finishReplacement(paths);
  }
}

/** The rename of the key decides: before it a replacement is discarded, after it completed. */
export function finishReplacement(paths: CertificatePaths): void {
  if (existsSync(staged(paths.key))) for (const path of [paths.certificate, paths.key]) rmSync(staged(path), { force: true });
  else if (existsSync(staged(paths.certificate))) renameSync(staged(paths.certificate), paths.certificate);
}

export interface CertificatePaths {
  readonly certificate: string;
  readonly key: string;
}

export const clusterFiles = (paths: { readonly clusterCertificate: string; readonly clusterKey: string }): CertificatePaths => ({
  certificate: paths.clusterCertificate,
  key: paths.clusterKey,
});

/** @throws Error when the text is no certificate. */
export const fingerprintOfPem = (pem: string): string => createHash('sha256').update(new X509Certificate(pem).raw).digest('hex');

/** 127.0.0.1 and ::1. */
const LOOPBACK = [Buffer.from('7f000001', 'hex'), Buffer.from('1'.padStart(32, '0'), 'hex')];

export function createCertificate(hostName: string): ServerCertificate {
  const commonName = `${certificateOwner()}@${hostName}`;
  const made = selfSignedCertificate({ commonName, usage: 'server', dnsNames: [hostName], addresses: LOOPBACK, keyFormat: 'pkcs8' });
  return { ...made, fingerprint: fingerprintOfPem(made.certificate) };
}

/** For connections whose peer the daemon checks itself. Without `ca`, Node would parse all the CAs that it ships. */
export function tlsOptionsOf({ certificate, key }: ServerCertificate): SecureContextOptions {
  return { cert: certificate, key, ca: [], minVersion: 'TLSv1.3' };
}
