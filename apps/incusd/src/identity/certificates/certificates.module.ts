import { Global, Module } from '@nestjs/common';
import { OperationsModule } from '../../core/operations/operations.module.js';
import { Colleagues } from '../../projects/colleagues.port.js';
import { ServerModule } from '../../server/server.module.js';
import { CertificateTokens } from './certificate-tokens.service.js';
import { CertificatesController } from './certificates.controller.js';
import { CertificatesService } from './certificates.service.js';
import { ColleagueClients } from './colleague-clients.js';

/** Global, because the deletion of a project ends its colleagues. */
@Global()
@Module({
  imports: [OperationsModule, ServerModule],
  controllers: [CertificatesController],
  providers: [CertificatesService, CertificateTokens, ColleagueClients, { provide: Colleagues.token, useExisting: ColleagueClients }],
  exports: [CertificateTokens, ColleagueClients, Colleagues.token],
})
export class CertificatesModule {}
