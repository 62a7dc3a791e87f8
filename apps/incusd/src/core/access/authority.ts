import { X509Certificate } from 'node:crypto';
import { Fault, messageOf } from '@incus/base/fault.js';
import { plainSerial, type Revocations } from '@incus/client/certificate-verdict.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { readFile } from '@incus/drivers/host/lanes/files.js';

export interface AuthorityFiles {
  /** Certificate of the authority, PEM. Where it exists, only its certificates get in. */
  readonly certificate: string;
  /** What the authority revoked, PEM. */
  readonly revocations: string;
}

/**
 * The CA of a server in PKI mode: `server.ca` and `ca.crl` in its directory.
 *
 * Stricter than Incus in one point: what was revoked does not get in, whether or not `core.trust_ca_certificates` is set.
 */
export class Authority {
  revocations: Revocations | undefined;
  private listText: string | undefined;

  private constructor(
    readonly certificate: X509Certificate,
    private readonly listFile: string,
  ) {}

  /** @returns Undefined when the server has none. @throws Fault when what is there cannot be read: then nobody is let in by mistake. */
  static async load(files: AuthorityFiles): Promise<Authority | undefined> {
    try {
      const pem = await ifPresent(readFile(files.certificate));
      if (pem === undefined) return undefined;
      const authority = new Authority(new X509Certificate(pem), files.revocations);
      if (!authority.certificate.ca) throw new Fault('invalid', 'the certificate is not a CA certificate');
      await authority.readRevocations();
      return authority;
    } catch (cause) {
      throw new Fault('internal', `Failed to read the CA: ${messageOf(cause)}`, {}, { cause });
    }
  }

  /**
   * A list expires, so its successor must take effect without a restart. The former list stays if the file is missing or invalid.
   * @returns Whether the list has changed. @throws Error once for each invalid content
   */
  async readRevocations(): Promise<boolean> {
    const text = await ifPresent(readFile(this.listFile, 'utf8'));
    if (text === undefined || text === this.listText) return false;
    this.listText = text;
    this.revocations = await revokedBy(this.certificate, text);
    return true;
  }
}

/** @throws Fault for a list that a different CA has signed */
async function revokedBy(authority: X509Certificate, pem: string): Promise<Revocations> {
  // Few servers have one, and reading it takes a library of some size.
  await import('reflect-metadata');
  const x509 = await import('@peculiar/x509');
  const list = new x509.X509Crl(pem);
  if (!(await list.verify({ publicKey: new x509.X509Certificate(authority.raw) })))
    throw new Fault('invalid', 'the revocation list is not signed by this CA');
  // The library overlooks the entries of a list without one. The standard wants it, and tools write it.
  if (list.nextUpdate === undefined) throw new Fault('invalid', 'the revocation list has no next update time');
  return {
    serials: new Set(list.entries.map((entry) => plainSerial(entry.serialNumber))),
    fromMs: list.thisUpdate.getTime(),
    untilMs: list.nextUpdate.getTime(),
  };
}
