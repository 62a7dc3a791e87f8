/** How the proxy verifies a target outside the cluster, and what such a target presents. */
import { hash, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { connect, getCACertificates } from 'node:tls';
import { ANY_NAME, SYSTEM_CAS } from '@incus/api/ingress/route-options.js';
import type { Socket } from './listeners.js';

const CONNECT_MS = 5_000;
const CHAIN_MAX = 8;
const HOST_NAME = /^[a-z\d_][a-z\d_.-]*$/i;

/** The options `backend_ca` and `backend_name`. An empty name is the host of the request. */
export interface TargetTrust {
  readonly ca: string;
  readonly name: string;
}

/** It names the backend and the file of a trust. */
export const trustId = ({ ca, name }: TargetTrust): string => hash('sha256', `${name} ${ca}`).slice(0, 16);

export const trustFile = (id: string): string => `target-${id}.pem`;

const systemCas = (): string[] => [...new Set(getCACertificates('system'))];

/** Empty for a value that HAProxy could not load, which would stop the changes of all routes. */
export function authoritiesOf(ca: string): string {
  if (ca === SYSTEM_CAS) return systemCas().join('\n');
  try {
    return new X509Certificate(ca.trim()).toString();
  } catch {
    return '';
  }
}

interface Presented {
  readonly leaf: X509Certificate;
  /** The last of its chain. */
  readonly top: X509Certificate;
  /** By the CAs of the system, for whatever name. */
  readonly isVerified: boolean;
}

async function presentedBy({ address, port }: Socket, servername?: string): Promise<Presented> {
  const options = { host: address, port, ca: systemCas(), rejectUnauthorized: false, checkServerIdentity: () => undefined };
  const socket = connect({ ...options, ...(servername !== undefined && { servername }) }).on('error', () => undefined);
  try {
    await once(socket, 'secureConnect', { signal: AbortSignal.timeout(CONNECT_MS) });
    const leaf = socket.getPeerX509Certificate();
    if (leaf === undefined) throw new Error('It has no certificate');
    let top = leaf;
    for (let depth = 0; depth < CHAIN_MAX && top.issuerCertificate !== undefined; depth++) top = top.issuerCertificate;
    return { leaf, top, isVerified: socket.authorized };
  } finally {
    socket.destroy();
  }
}

function nameIn(certificate: X509Certificate): string | undefined {
  const alternatives = (certificate.subjectAltName ?? '').split(', ').flatMap((one) => (one.startsWith('DNS:') ? one.slice(4) : []));
  const common = /^CN=(.*)$/m.exec(certificate.subject)?.[1] ?? '';
  return [...alternatives, common]
    .map((name) => name.replace(/^\*\./, 'target.'))
    .find((name) => HOST_NAME.test(name) && name !== ANY_NAME);
}

/**
 * Connects once. HAProxy can verify only a chain that ends in a certificate which has signed itself.
 * @param host Of the route.
 * @returns What verifies the present certificate of the target, or why nothing can.
 * @throws Error if the target does not answer
 */
export async function trustAtFirstUse(target: Socket, host: string): Promise<TargetTrust | string> {
  const sample = host.replace('*', 'target');
  const forHost = await presentedBy(target, sample).catch(() => undefined);
  const hasHost = forHost?.leaf.checkHost(sample) !== undefined;
  const { leaf, top, isVerified } = forHost !== undefined && hasHost ? forHost : await presentedBy(target);
  if (leaf.validToDate.getTime() <= Date.now()) return 'Its certificate has expired';
  if (!isVerified && !(top.subject === top.issuer && top.verify(top.publicKey))) return 'It does not send the CA of its certificate';
  const ca = isVerified ? SYSTEM_CAS : top.toString();
  if (hasHost) return { ca, name: '' };
  // A CA may have signed the certificates of other devices too.
  const name = !isVerified && top.raw.equals(leaf.raw) ? ANY_NAME : nameIn(leaf);
  return name === undefined ? 'Its certificate has no host name' : { ca, name };
}
