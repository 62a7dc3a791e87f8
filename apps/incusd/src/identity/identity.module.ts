import { Module } from '@nestjs/common';
import { ServerModule } from '../server/server.module.js';
import { LoginLinksService } from './browser/login-links.service.js';
import { AuthLoginsController } from './browser/logins.controller.js';
import { LocalAdministratorsController } from './browser/local-administrators.controller.js';
import { LocalAdministrators } from './browser/local-administrators.js';
import { AuthLoginsService } from './browser/logins.service.js';
import { PasskeysController } from './browser/passkeys.controller.js';
import { PasskeysService } from './browser/passkeys.service.js';
import { OpenFgaTuples } from './openfga/openfga-tuples.service.js';
import { AuthGroupsController } from './groups/groups.controller.js';
import { AuthGroupsService } from './groups/groups.service.js';
import { OidcController } from './oidc/oidc.controller.js';
import { SelfController } from './self.controller.js';
import { AuthTokensController } from './tokens/tokens.controller.js';
import { AuthTokensService } from './tokens/tokens.service.js';
import { OperationsModule } from '../core/operations/operations.module.js';
import { StackOperations } from '../projects/stacks/stack-operations.js';
import { ColleagueAccessService } from './browser/colleague-access.service.js';
import { CertificatesModule } from './certificates/certificates.module.js';
import { ShareWorkflow } from './sharing/share-workflow.js';
import { SharesController } from './sharing/shares.controller.js';
import { SharesService } from './sharing/shares.service.js';

/** Who people and programs are, beside client certificates, and what they may do. */
@Module({
  imports: [CertificatesModule, OperationsModule, ServerModule],
  controllers: [
    OidcController,
    AuthGroupsController,
    AuthTokensController,
    AuthLoginsController,
    LocalAdministratorsController,
    PasskeysController,
    SelfController,
    SharesController,
  ],
  providers: [
    AuthGroupsService,
    AuthTokensService,
    AuthLoginsService,
    LocalAdministrators,
    LoginLinksService,
    PasskeysService,
    OpenFgaTuples,
    ColleagueAccessService,
    SharesService,
    ShareWorkflow,
    StackOperations,
  ],
})
export class IdentityModule {}
