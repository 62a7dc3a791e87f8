import { Module } from '@nestjs/common';
import { InstancesModule } from '../instances/instances.module.js';
import { NetworkAclsModule } from '../networks/acls/network-acls.module.js';
import { NetworksModule } from '../networks/networks.module.js';
import { OperationsModule } from '../core/operations/operations.module.js';
import { ServerModule } from '../server/server.module.js';
import { ClusterAdmission } from './join/cluster-admission.service.js';
import { ClusterJoin } from './join/cluster-join.service.js';
import { AdmissionController, ClusterController, LeaveController } from './cluster.controller.js';
import { PeerReconcilers } from '../core/member/peer-reconcilers.js';
import { FailedJoinSweeper } from './join/failed-joins.js';
import { MembershipSwitch } from './members/membership-switch.js';
import { MembershipController } from './membership.controller.js';
import { ReconcileController } from './reconcile.controller.js';
import { ClusterLeave } from './members/cluster-leave.service.js';
import { ServerCertificateController } from './members/server-certificate.controller.js';
import { ClusterCertificateService } from './members/cluster-certificate.service.js';
import { ClusterService } from './cluster.service.js';
import { GroupsController, MemberStateController } from './groups/groups.controller.js';
import { GroupsService } from './groups/groups.service.js';
import { JoinTokens } from './join/join-tokens.service.js';
import { MemberStateService } from './members/member-state.service.js';
import { LogRenewal } from './recovery/log-renewal.service.js';
import { MemberRemoval } from './members/member-removal.service.js';
import { MembersService } from './members/members.service.js';
import { OwnContent } from './join/own-content.service.js';
import { CertificateInstaller } from './members/certificate-installer.js';
import { LogSwitch } from './log/log-switch.js';
import { ClusterBootstrap } from './join/cluster-bootstrap.service.js';
import { JoinExamination } from './join/join-examination.js';
import { EngineChoice } from './join/engine-choice.js';
import { JoinEntry } from './join/join-entry.js';
import { JoinPromotions } from './join/join-promotions.js';
import { ClusterCertificateReconciler } from './members/cluster-certificate.reconciler.js';
import { UpgradeController } from './upgrade/upgrade.controller.js';
import { UpgradeRunner } from './upgrade/upgrade-runner.js';
import { UpgradeService } from './upgrade/upgrade.service.js';

@Module({
  imports: [InstancesModule, NetworkAclsModule, NetworksModule, OperationsModule, ServerModule],
  controllers: [
    ClusterController,
    AdmissionController,
    LeaveController,
    MembershipController,
    ReconcileController,
    GroupsController,
    MemberStateController,
    ServerCertificateController,
    UpgradeController,
  ],
  providers: [
    ClusterService,
    ClusterBootstrap,
    ClusterJoin,
    EngineChoice,
    JoinExamination,
    JoinEntry,
    JoinPromotions,
    LogSwitch,
    MembershipSwitch,
    FailedJoinSweeper,
    ClusterLeave,
    ClusterAdmission,
    GroupsService,
    CertificateInstaller,
    ClusterCertificateReconciler,
    ClusterCertificateService,
    PeerReconcilers,
    JoinTokens,
    LogRenewal,
    MemberRemoval,
    MembersService,
    MemberStateService,
    OwnContent,
    UpgradeRunner,
    UpgradeService,
  ],
  exports: [CertificateInstaller, ClusterCertificateReconciler, ClusterCertificateService, JoinTokens, MembersService],
})
export class ClusterModule {}
