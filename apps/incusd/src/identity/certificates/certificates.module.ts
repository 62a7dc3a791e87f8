import { Module } from '@nestjs/common';
import { OperationsModule } from '../../core/operations/operations.module.js';
import { ServerModule } from '../../server/server.module.js';
import { CertificateTokens } from './certificate-tokens.service.js';
import { CertificatesController } from './certificates.controller.js';
import { CertificatesService } from './certificates.service.js';
import { ColleagueClients } from './colleague-clients.js';

@Module({
  imports: [OperationsModule, ServerModule],
  controllers: [CertificatesController],
  providers: [CertificatesService, CertificateTokens, ColleagueClients],
  exports: [CertificateTokens, ColleagueClients],
})
export class CertificatesModule {}
