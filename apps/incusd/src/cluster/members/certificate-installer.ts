import { Inject, Injectable } from '@nestjs/common';
import { rm } from '@incus/drivers/host/lanes/files.js';
import { Settings } from '../../core/config/settings.js';
import {
  clusterFiles,
  fingerprintOfPem,
  MemberIdentity,
  replaceCertificate,
  ServerCertificate,
  type ShownCertificate,
  createCertificate,
} from '../../core/member/certificate.js';
import { HttpsListener } from '../../server/https-listener.js';

type KeyPair = Pick<ServerCertificate, 'certificate' | 'key'>;

/** Keeps the cluster's certificate in this member's files, and switches the certificate that clients see. */
@Injectable()
export class CertificateInstaller {
  constructor(
    @Settings private readonly settings: Settings,
    @MemberIdentity private readonly identity: ShownCertificate,
    @ServerCertificate private readonly shown: ShownCertificate,
    @Inject(HttpsListener) private readonly https: HttpsListener,
  ) {}

  /** Makes the certificate of a new cluster. */
  create(): ServerCertificate {
    return createCertificate(this.settings.hostName);
  }

  /** Takes effect at the next start of the daemon, or with {@link show}. */
  save(pair: KeyPair): void {
    const { paths } = this.settings;
    replaceCertificate(clusterFiles(paths), pair);
  }

  async delete(): Promise<void> {
    const { paths } = this.settings;
    for (const path of [paths.clusterCertificate, paths.clusterKey]) await rm(path, { force: true });
  }

  /** New connections see this certificate. */
  show({ certificate, key }: KeyPair): void {
    this.shown.replace({ certificate, key, fingerprint: fingerprintOfPem(certificate) });
    this.https.renew();
  }

  /** Replaces `server.crt` of a standalone server. In a cluster, the other members know this member by it. */
  replaceOwn(pair: KeyPair): void {
    const { paths } = this.settings;
    replaceCertificate({ certificate: paths.serverCertificate, key: paths.serverKey }, pair);
    this.identity.replace({ ...pair, fingerprint: fingerprintOfPem(pair.certificate) });
    this.showOwn();
  }

  /** New connections see the server's own certificate, as before it was clustered. */
  showOwn(): void {
    this.shown.replace(this.identity);
    this.https.renew();
  }
}
