import { type DynamicModule, Module } from '@nestjs/common';
import { DataPlacesOf } from '../instances/core/data-places.port.js';
import { dataPlacesOf } from '../projects/stacks/data-places.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import type { Store } from '@incus/db/store/store.js';
import { TrustStore } from '../core/access/trust.js';
import { AcmeModule } from '../cluster/acme/acme.module.js';
import { RouteCertificatesModule } from '../ingress/certificates/route-certificates.module.js';
import { RoutesModule } from '../ingress/routes/routes.module.js';
import { CertificatesModule } from '../identity/certificates/certificates.module.js';
import { ClusterModule } from '../cluster/cluster.module.js';
import { type MemberLogs, MemberLogsOf } from '../cluster/log/member-log.js';
import { type Peers, PeersOf } from '../core/member/peers.js';
import { ClusterInstances } from '../core/member/own-instances/cluster-instances.js';
import { OwnInstances } from '../core/member/own-instances/own-instances.js';
import { type ThisMember, ThisMemberOf } from '../core/member/this-member.js';
import { Settings } from '../core/config/settings.js';
import { EvacuationModule } from '../cluster/evacuation/evacuation.module.js';
import { type EventHub, EventHubOf } from '../core/events/event-hub.js';
import { AuditModule } from '../identity/audit/audit.module.js';
import type { AuditTrail } from '../identity/audit/audit-trail.js';
import { AuditorOf } from '../core/http/auditor.port.js';
import { GuestApiModule } from '../instances/guest-api/guest-api.module.js';
import { Upgrades, UpgradesOf } from '../core/http/upgrades.js';
import { ProtectionModule } from '../protection/protection.module.js';
import { ProxyModule } from '../ingress/proxy/proxy.module.js';
import { RebootsModule } from '../cluster/reboots/reboots.module.js';
import { FloatingModule } from '../protection/floating/floating.module.js';
import { HealingModule } from '../protection/healing/healing.module.js';
import { HostStateModule } from '../server/host-state/host-state.module.js';
import { HealthModule } from '../monitoring/health/health.module.js';
import { IdentityModule } from '../identity/identity.module.js';
import { type Logins, LoginsOf } from '../identity/logins.js';
import { ImagesApiModule } from '../instances/images/images-api.module.js';
import { InstancesModule } from '../instances/instances.module.js';
import { PublishModule } from '../instances/publish/publish.module.js';
import { type Lifecycle, LifecycleOf } from '../core/lifecycle.js';
import { Log } from '../core/log.js';
import { MetadataModule } from './metadata/metadata.module.js';
import { MetricsModule } from '../monitoring/metrics/metrics.module.js';
import { NetworkAclsModule } from '../networks/acls/network-acls.module.js';
import { NetworksModule } from '../networks/networks.module.js';
import { OperationsModule } from '../core/operations/operations.module.js';
import { ProfilesModule } from '../projects/profiles/profiles.module.js';
import { ProjectsModule } from '../projects/projects.module.js';
import { ReplicationModule } from '../protection/replication/replication.module.js';
import { MemberIdentity, ServerCertificate, type ShownCertificate } from '../core/member/certificate.js';
import { type DiskReserve, DiskReserveOf } from '../core/member/disk-reserve.js';
import { type MemberName, MemberNameOf } from '../core/member/member-name.js';
import { ResourcesModule } from '../server/resources.module.js';
import { ServerModule } from '../server/server.module.js';
import { StorageModule } from '../storage/storage.module.js';
import { SupportModule } from '../monitoring/support/support.module.js';
import { UsageHistoryModule } from '../monitoring/usage-history/usage-history.module.js';
import { StorageCoreModule } from '../storage/storage-core.module.js';
import { WarningsModule } from '../core/warnings/warnings.module.js';
import { WebPagesModule } from '../core/web-pages/web-pages.module.js';
import { LocalStoreOf, StoreOf } from '../core/store.port.js';
import { VolumeUpdateModule } from '../instances/volume-update.module.js';
import { BackupRepositoriesModule } from '../protection/backups/backup-repositories.module.js';
import { ApplyModule } from '../stacks/apply/apply.module.js';
import { BucketsModule } from '../storage/buckets/buckets.module.js';
import { ChangesModule } from '../core/changes/changes.module.js';
import { type TrustedClock, TrustedClockOf } from '../core/member/trusted-clock.js';
import { NotificationsModule } from '../monitoring/notifications/notifications.module.js';
import { StacksModule } from '../stacks/stacks.module.js';
import { WorkflowsModule } from '../core/workflows/workflows.module.js';
import { TasksModule } from '../tasks/tasks.module.js';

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
      { provide: AuditorOf.token, useValue: foundation.auditor },
      { provide: DataPlacesOf.token, useValue: dataPlacesOf satisfies DataPlacesOf },
      { provide: DiskReserveOf.token, useValue: foundation.reserve },
      OwnInstances,
      ClusterInstances,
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
  RouteCertificatesModule,
  RoutesModule,
  EvacuationModule,
  ReplicationModule,
  HealingModule,
  FloatingModule,
  HostStateModule,
  RebootsModule,
  ProtectionModule,
  TasksModule,
  ProxyModule,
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
