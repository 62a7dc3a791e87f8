import { Module } from '@nestjs/common';
import { ClusterModule } from '../cluster.module.js';
import { ServerModule } from '../../server/server.module.js';
import { AcmeCertificates } from './acme-certificates.js';
import { AcmeFiles } from './acme-files.js';
import { AcmeRenewal } from './acme-renewal.js';
import { AcmeController } from './acme.controller.js';
import { ChallengeResponder } from './challenge-responder.js';
import { ProviderCheck } from './provider-check.js';
import { ServerOrder } from './server-order.js';
import { SharedAccount } from './shared-account.js';

@Module({
  imports: [ClusterModule, ServerModule],
  controllers: [AcmeController],
  providers: [AcmeCertificates, AcmeFiles, AcmeRenewal, ChallengeResponder, ProviderCheck, ServerOrder, SharedAccount],
  exports: [SharedAccount],
})
export class AcmeModule {}
