import { X509Certificate } from 'node:crypto';
import { Fault, messageOf } from '@incus/base/fault.js';
import { existsSync } from '@incus/drivers/host/lanes/blocking.js';
import { readFile } from '@incus/drivers/host/lanes/files.js';

/** Purpose "TLS client authentication" among the extended key usages of a certificate. */
const CLIENT_AUTH = '1.3.6.1.5.5.7.3.2';

/** Verdicts are kept per certificate, and forgotten all at once beyond so many: anybody may show new ones. */
const VERDICTS_MAX = 10_000;

export interface AuthorityFiles {
  /** Certificate of the authority, PEM. Where it exists, only its certificates get in. */
  readonly certificate: string;
  /** What the authority revoked, PEM. */
  readonly revocations: string;
}

/**
 * The CA of a server in PKI mode (`server.ca` and `ca.crl` in its directory, read at the start).
 *
 * Stricter than Incus in one point: what was revoked does not get in, whether or not `core.trust_ca_certificates` is set.
 */
export class Authority {
  private readonly verdicts = new Map<string, Verdict>();

  private constructor(
    private readonly certificate: X509Certificate,
    /** Serial numbers, hexadecimal, without leading zeros. */
    private readonly revoked: ReadonlySet<string>,
  ) {}

  /** @returns Undefined when the server has none. @throws Fault when what is there cannot be read: then nobody is let in by mistake. */
  static async load(files: AuthorityFiles): Promise<Authority | undefined> {
    if (!existsSync(files.certificate)) return undefined;
    try {
      const certificate = new X509Certificate(await readFile(files.certificate));
      if (!certificate.ca) throw new Fault('invalid', 'the certificate is not a CA certificate');
      const revoked = existsSync(files.revocations)
        ? await revokedBy(certificate, await readFile(files.revocations, 'utf8'))
        : new Set<string>();
      return new Authority(certificate, revoked);
    } catch (cause) {
      throw new Fault('internal', `Failed to read the CA: ${messageOf(cause)}`, {}, { cause });
    }
  }

  /** Whether a certificate was issued by it for clients, and not revoked since. @param der Of the certificate. */
  vouchesFor(fingerprint: string, der: Buffer, nowMs: number): boolean {
    const known = this.verdicts.get(fingerprint) ?? this.judge(new X509Certificate(der));
    if (this.verdicts.size >= VERDICTS_MAX) this.verdicts.clear();
    this.verdicts.set(fingerprint, known);
    return known.isIssued && known.fromMs <= nowMs && nowMs <= known.toMs;
  }

  /** Pure: what it says of one certificate never changes while the daemon runs. */
  private judge(certificate: X509Certificate): Verdict {
    const usages = certificate.keyUsage as readonly string[] | undefined;
    const isIssued =
      certificate.checkIssued(this.certificate) &&
      certificate.verify(this.certificate.publicKey) &&
      (usages === undefined || usages.includes(CLIENT_AUTH)) &&
      !this.revoked.has(plainSerial(certificate.serialNumber));
    const of = [certificate, this.certificate];
    return {
      isIssued,
      fromMs: Math.max(...of.map(({ validFrom }) => Date.parse(validFrom))),
      toMs: Math.min(...of.map(({ validTo }) => Date.parse(validTo))),
    };
  }
}

interface Verdict {
  readonly isIssued: boolean;
  /** While both it and the authority's own certificate are valid, in milliseconds since 1970. */
  readonly fromMs: number;
  readonly toMs: number;
}

const plainSerial = (hex: string): string => hex.toLowerCase().replace(/^0+(?=.)/, '');

/** @throws Fault for a list that somebody else signed */
async function revokedBy(authority: X509Certificate, pem: string): Promise<ReadonlySet<string>> {
  // Few servers have one, and reading it takes a library of some size.
  await import('reflect-metadata');
  const x509 = await import('@peculiar/x509');
  const list = new x509.X509Crl(pem);
  if (!(await list.verify({ publicKey: new x509.X509Certificate(authority.raw) })))
    throw new Fault('invalid', 'the revocation list is not signed by this CA');
  // The library overlooks the entries of a list without one. The standard wants it, and tools write it.
  if (list.nextUpdate === undefined) throw new Fault('invalid', 'the revocation list has no next update time');
  return new Set(list.entries.map((entry) => plainSerial(entry.serialNumber)));
}
