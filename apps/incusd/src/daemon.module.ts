import { type DynamicModule, Module } from '@nestjs/common';
import type { LocalStore } from '@incus/db/local/local-store.js';
import type { Store } from '@incus/db/store/store.js';
import { TrustStore } from './access/trust.js';
import { AcmeModule } from './acme/acme.module.js';
import { CertificatesModule } from './certificates/certificates.module.js';
import { ClusterModule } from './cluster/cluster.module.js';
import { type MemberLogs, MemberLogsOf } from './cluster/log/member-log.js';
import { type Peers, PeersOf } from './member/peers.js';
import { type ThisMember, ThisMemberOf } from './member/this-member.js';
import { Settings } from './config/settings.js';
import { EvacuationModule } from './evacuation/evacuation.module.js';
import { type EventHub, EventHubOf } from './events/event-hub.js';
import { AuditModule } from './audit/audit.module.js';
import { type AuditTrail, AuditTrailOf } from './audit/audit-trail.js';
import { GuestApiModule } from './guest-api/guest-api.module.js';
import { Upgrades, UpgradesOf } from './http/upgrades.js';
import { ProtectionModule } from './protection/protection.module.js';
import { RebootsModule } from './reboots/reboots.module.js';
import { FloatingModule } from './floating/floating.module.js';
import { HealingModule } from './healing/healing.module.js';
import { HostStateModule } from './host-state/host-state.module.js';
import { HealthModule } from './health/health.module.js';
import { IdentityModule } from './identity/identity.module.js';
import { type Logins, LoginsOf } from './identity/logins.js';
import { ImagesApiModule } from './images/images-api.module.js';
import { InstancesModule } from './instances/instances.module.js';
import { PublishModule } from './instances/publish/publish.module.js';
import { type Lifecycle, LifecycleOf } from './lifecycle.js';
import { Log } from './log.js';
import { MetadataModule } from './metadata/metadata.module.js';
import { MetricsModule } from './metrics/metrics.module.js';
import { NetworkAclsModule } from './networks/acls/network-acls.module.js';
import { NetworksModule } from './networks/networks.module.js';
import { OperationsModule } from './operations/operations.module.js';
import { ProfilesModule } from './profiles/profiles.module.js';
import { ProjectsModule } from './projects/projects.module.js';
import { ReplicationModule } from './replication/replication.module.js';
import { MemberIdentity, ServerCertificate, type ShownCertificate } from './member/certificate.js';
import { type DiskReserve, DiskReserveOf } from './member/disk-reserve.js';
import { type MemberName, MemberNameOf } from './member/member-name.js';
import { ResourcesModule } from './server/resources.module.js';
import { ServerModule } from './server/server.module.js';
import { StorageModule } from './storage/storage.module.js';
import { SupportModule } from './support/support.module.js';
import { UsageHistoryModule } from './usage-history/usage-history.module.js';
import { StorageCoreModule } from './storage/storage-core.module.js';
import { WarningsModule } from './warnings/warnings.module.js';
import { WebPagesModule } from './web-pages/web-pages.module.js';
import { LocalStoreOf, StoreOf } from './store.port.js';
import { VolumeUpdateModule } from './instances/volume-update.module.js';
import { BackupRepositoriesModule } from './backup-repositories/backup-repositories.module.js';
import { ApplyModule } from './apply/apply.module.js';
import { BucketsModule } from './buckets/buckets.module.js';
import { ChangesModule } from './changes/changes.module.js';
import { type TrustedClock, TrustedClockOf } from './member/trusted-clock.js';
import { NotificationsModule } from './notifications/notifications.module.js';
import { StacksModule } from './stacks/stacks.module.js';
import { WorkflowsModule } from './workflows/workflows.module.js';

/** What exists before the application does: made in `main.ts`, injected by name everywhere. */
export interface Foundation {
  readonly settings: Settings;
  readonly log: Log;
  readonly store: Store;
  readonly local: LocalStore;
  readonly events: EventHub;
  readonly upgrades: Upgrades;
  readonly lifecycle: Lifecycle;
  /** What clients are shown. */
  readonly certificate: ShownCertificate;
  /** What this member shows to others of its cluster. */
  readonly identity: ShownCertificate;
  readonly thisMember: ThisMember;
  readonly peers: Peers;
  readonly trustedClock: TrustedClock;
  readonly logs: MemberLogs;
  readonly memberName: MemberName;
  readonly trust: TrustStore;
  readonly logins: Logins;
  readonly auditor: AuditTrail;
  readonly reserve: DiskReserve;
}

@Module({})
export class FoundationModule {
  static of(foundation: Foundation): DynamicModule {
    const providers = [
      { provide: Settings.token, useValue: foundation.settings },
      { provide: Log.token, useValue: foundation.log },
      { provide: StoreOf.token, useValue: foundation.store },
      { provide: LocalStoreOf.token, useValue: foundation.local },
      { provide: EventHubOf.token, useValue: foundation.events },
      { provide: UpgradesOf.token, useValue: foundation.upgrades },
      { provide: LifecycleOf.token, useValue: foundation.lifecycle },
      { provide: ServerCertificate.token, useValue: foundation.certificate },
      { provide: MemberNameOf.token, useValue: foundation.memberName },
      { provide: MemberIdentity.token, useValue: foundation.identity },
      { provide: ThisMemberOf.token, useValue: foundation.thisMember },
      { provide: PeersOf.token, useValue: foundation.peers },
      { provide: TrustedClockOf.token, useValue: foundation.trustedClock },
      { provide: MemberLogsOf.token, useValue: foundation.logs },
      { provide: TrustStore.token, useValue: foundation.trust },
      { provide: LoginsOf.token, useValue: foundation.logins },
      { provide: AuditTrailOf.token, useValue: foundation.auditor },
      { provide: DiskReserveOf.token, useValue: foundation.reserve },
    ];
    return { module: FoundationModule, global: true, providers, exports: providers };
  }
}

/** Every feature that has routes. `docs/reference/compatibility.md` is generated from their controllers. */
export const FEATURES = [
  OperationsModule,
  ServerModule,
  WebPagesModule,
  MetadataModule,
  ResourcesModule,
  CertificatesModule,
  IdentityModule,
  AuditModule,
  ProjectsModule,
  ProfilesModule,
  ImagesApiModule,
  StorageModule,
  BucketsModule,
  NetworksModule,
  NetworkAclsModule,
  InstancesModule,
  VolumeUpdateModule,
  PublishModule,
  ApplyModule,
  StacksModule,
  GuestApiModule,
  MetricsModule,
  UsageHistoryModule,
  BackupRepositoriesModule,
  ClusterModule,
  AcmeModule,
  EvacuationModule,
  ReplicationModule,
  HealingModule,
  FloatingModule,
  HostStateModule,
  RebootsModule,
  ProtectionModule,
  HealthModule,
  NotificationsModule,
  SupportModule,
  WarningsModule,
] as const;

/** The whole daemon. Features depend on the foundation by port and on each other only through exported services. */
@Module({})
export class DaemonModule {
  static of(foundation: Foundation): DynamicModule {
    return {
      module: DaemonModule,
      imports: [FoundationModule.of(foundation), ChangesModule, WorkflowsModule, StorageCoreModule, ...FEATURES],
    };
  }
}
