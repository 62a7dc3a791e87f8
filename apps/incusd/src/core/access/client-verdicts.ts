import { X509Certificate } from 'node:crypto';
import { judgeCertificate, type Verdict } from '@incus/client/certificate-verdict.js';
import type { Authority } from './authority.js';

/** Verdicts are forgotten all at once beyond so many: anybody may show new certificates. */
const VERDICTS_MAX = 10_000;

/** Judges client certificates at each request, and parses each only once. */
export class ClientVerdicts {
  private readonly verdicts = new Map<string, Verdict>();

  constructor(
    private readonly authority: Authority | undefined,
    private readonly nowMs: () => number,
  ) {}

  /** @param read Gives the certificate, in DER or PEM. @returns Why it is refused now; undefined if it is good. */
  problemOf(fingerprint: string, read: () => Buffer | string): string | undefined {
    if (this.verdicts.size >= VERDICTS_MAX) this.verdicts.clear();
    const rules = { purpose: 'client', authority: this.authority?.certificate, revocations: this.authority?.revocations } as const;
    const verdict = this.verdicts.getOrInsertComputed(fingerprint, () => judgeCertificate(new X509Certificate(read()), rules));
    return verdict(this.nowMs());
  }

  /** @throws Error if the revocation list has become invalid */
  async followRevocations(): Promise<void> {
    if (await this.authority?.readRevocations()) this.verdicts.clear();
  }
}
