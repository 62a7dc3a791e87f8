import { Controller, Inject, Put } from '@nestjs/common';
import { z } from 'zod';
import { invalid } from '@incus/base/fault.js';
import { checkKeyPair } from '@incus/client/pem-file.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../core/clock.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { Json } from '../../core/http/request.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { CertificateInstaller } from './certificate-installer.js';
import { refuseWhileAcmeIsOn } from './manual-certificate.js';

const KeyPairSchema = z.object({ certificate: z.string().default(''), key: z.string().default('') });

/** For `incus admin update-certificate`. Like all of `/internal`, it is served to local callers only. */
@Controller('internal/server-certificate')
export class ServerCertificateController {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(CertificateInstaller) private readonly installer: CertificateInstaller,
  ) {}

  @Put()
  replace(@Json(KeyPairSchema) pair: z.infer<typeof KeyPairSchema>): Reply {
    if (this.thisMember.isClustered) throw invalid('This server is in a cluster. Use "incus cluster update-certificate"');
    refuseWhileAcmeIsOn(this.store);
    checkKeyPair({ pem: pair.certificate, name: 'The certificate' }, { pem: pair.key, name: 'The key' }, clock.nowMs());
    this.installer.replaceOwn(pair);
    return sync();
  }
}
