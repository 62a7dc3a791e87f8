import { X509Certificate, createPrivateKey } from 'node:crypto';
import type { ConfinedTree } from '../../../image/archive/confined-tree.js';

/** A self-signed certificate and its key, in PEM. */
export interface KeyPair {
  readonly certificate: string;
  readonly key: string;
}

/** Host and agent pin each other's certificate; there is no CA. */
export interface AgentIdentity {
  readonly agent: KeyPair;
  /** The host's certificate, for this agent only. */
  readonly host: KeyPair;
}

/** Makes a certificate that both a client and a server may show. */
export type CertificateMaker = (name: string) => KeyPair;

const SERVER_USE = '1.3.6.1.5.5.7.3.1';
const FILE_BYTES_MAX = 64 * 1024;
/** A guest may run for long without a start. */
const LEFT_MS_MIN = 366 * 24 * 3600 * 1000;

/** The names that stock servers use in an instance's volume, so that instances can move in both directions. */
const FILES = { agent: 'agent', host: 'agent-client' } as const;

/** @returns Undefined when the volume has none, or none that works. */
export async function readIdentity(volume: ConfinedTree): Promise<AgentIdentity | undefined> {
  const [agent, host] = [await readPair(volume, FILES.agent), await readPair(volume, FILES.host)];
  return agent === undefined || host === undefined ? undefined : { agent, host };
}

/** Before a start, replaces certificates that are missing, invalid or about to expire. */
export async function readOrMakeIdentity(volume: ConfinedTree, make: CertificateMaker, nowMs: number): Promise<AgentIdentity> {
  const usable = async (role: keyof typeof FILES): Promise<KeyPair> => {
    const found = await readPair(volume, FILES[role]);
    if (found !== undefined && isUsable(found, nowMs)) return found;
    const made = make(FILES[role]);
    await volume.putFile(`${FILES[role]}.key`, made.key, { uid: 0, gid: 0, mode: 0o600 });
    await volume.putFile(`${FILES[role]}.crt`, made.certificate, { uid: 0, gid: 0, mode: 0o600 });
    return made;
  };
  return { agent: await usable('agent'), host: await usable('host') };
}

async function readPair(volume: ConfinedTree, name: string): Promise<KeyPair | undefined> {
  const [certificate, key] = [await volume.readFile(`${name}.crt`, FILE_BYTES_MAX), await volume.readFile(`${name}.key`, FILE_BYTES_MAX)];
  if (certificate === undefined || key === undefined) return undefined;
  return { certificate: certificate.toString('utf8'), key: key.toString('utf8') };
}

/** The host's certificate of a stock server is only for clients; ours answers the agent, too. */
function isUsable({ certificate, key }: KeyPair, nowMs: number): boolean {
  try {
    const parsed = new X509Certificate(certificate);
    const isFresh = Date.parse(parsed.validTo) - nowMs > LEFT_MS_MIN;
    return isFresh && parsed.keyUsage?.includes(SERVER_USE) === true && parsed.checkPrivateKey(createPrivateKey(key));
  } catch {
    // Not a certificate, or not a key.
    return false;
  }
}
