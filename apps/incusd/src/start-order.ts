import type { INestApplication } from '@nestjs/common';
import { OpenFgaTuples } from './identity/openfga/openfga-tuples.service.js';
import { type AuditTrail, AuditTrailOf } from './audit/audit-trail.js';
import { AuditWebhook } from './audit/audit-webhook.service.js';
import { ClusterAdmission } from './cluster/join/cluster-admission.service.js';
import { ClusterCertificateService } from './cluster/members/cluster-certificate.service.js';
import { JoinTokens } from './cluster/join/join-tokens.service.js';
import { MembersService } from './cluster/members/members.service.js';
import { CertificateTokens } from './certificates/certificate-tokens.service.js';
import { EvacuationService } from './evacuation/evacuation.service.js';
import { RebalanceScheduler } from './evacuation/rebalance-scheduler.js';
import { HealingService } from './healing/healing.service.js';
import { LeaseRenewer } from './healing/lease-renewer.js';
import { SharedInstances } from './healing/shared-instances.js';
import { EventTargets } from './events/targets/event-targets.service.js';
import { GuestApiListener } from './guest-api/guest-api-listener.js';
import { MachineApi } from './guest-api/machine-api.js';
import type { Handlers } from './http/listeners.js';
import { Upgrades, UpgradesOf } from './http/upgrades.js';
import { ImageFetcher } from './images/image-fetcher.js';
import { ImageReplication } from './images/image-replication.js';
import { ImageSweeper } from './images/image-sweeper.js';
import { ImageRefreshService } from './images/remote/image-refresh.service.js';
import { sftpRoute } from './files/sftp.upgrade.js';
import { InstanceFiles } from './instances/files/instance-files.js';
import { LiveConnections } from './instances/migration/live-connections.js';
import { MoveReception } from './instances/migration/move-reception.service.js';
import { liveMovesRoute, movesRoute } from './instances/migration/moves.upgrade.js';
import { InstanceAclsReconciler } from './instances/update/instance-acls.reconciler.js';
import { DescriptionKeeper } from './instances/backups/description-keeper.js';
import { BackupSweeper } from './volumes/backups/backup-sweeper.js';
import { InstanceBackupKind } from './instances/backups/instance-backup-kind.js';
import { InstanceRecovery } from './instances/startup/instance-recovery.js';
import { InstanceSnapshotKind } from './instances/snapshots/instance-snapshot-kind.js';
import { Lifecycle, LifecycleOf, type StopRequest } from './lifecycle.js';
import { Log } from './log.js';
import { DaemonMetrics } from './metrics/daemon-metrics.js';
import { UplinkWatch } from './networks/watches/uplink-watch.js';
import { ERRORS } from './networks/bgp/bgp-message.js';
import { BgpSpeaker } from './networks/bgp/bgp-speaker.js';
import { DnsServer } from './networks/dns/dns-server.js';
import { ForwardingWatch } from './networks/watches/forwarding-watch.js';
import { OverlayReconciler } from './networks/ovn/overlay.reconciler.js';
import { NetworksReconciler } from './networks/reconcile/networks.reconciler.js';
import { operationWebsocketRoute } from './operations/operations.upgrade.js';
import { OperationsService } from './operations/operations.service.js';
import { DiskWatch } from './server/disk-watch.js';
import { HttpsListener } from './server/https-listener.js';
import { ServerService } from './server/server.service.js';
import { DaemonStorageService } from './storage/daemon-storage.service.js';
import { Patches } from './storage/patches.js';
import { PoolsReconciler } from './storage/pools.reconciler.js';
import { PoolMounts } from './storage/pool-mounts.js';
import { VolumeFiles } from './storage/volume-files/volume-files.js';
import { VolumeRecovery } from './storage/volume-recovery.js';
import { VolumeBackupKind } from './storage/volume-backups/volume-backup-kind.js';
import { HostWarnings } from './warnings/host-warnings.js';
import { WarningsService } from './warnings/warnings.service.js';
import { VolumeSnapshotKind } from './storage/volume-snapshots/volume-snapshot-kind.js';
import { SnapshotScheduler } from './volumes/snapshots/snapshot-scheduler.js';
import { NbdService } from './instances/nbd/nbd.service.js';
import { nbdRoutes } from './instances/nbd/nbd.upgrade.js';

/** Features in the order they start, and how to stop them. The order is this list, not the sum of hooks. */
export interface Features {
  readonly nest: INestApplication;
}

export async function startFeatures(nest: INestApplication, handlers: Handlers): Promise<Features> {
  const upgrades = nest.get<Upgrades>(UpgradesOf.token);
  upgrades.register(operationWebsocketRoute(nest.get(OperationsService)));
  upgrades.register(sftpRoute('/1.0/instances/:name/sftp', nest.get(InstanceFiles)));
  upgrades.register(sftpRoute('/1.0/storage-pools/:pool/volumes/:type/:volume/sftp', nest.get(VolumeFiles)));
  for (const route of nbdRoutes(nest.get(NbdService))) upgrades.register(route);
  upgrades.register(movesRoute(nest.get(MoveReception)));
  upgrades.register(liveMovesRoute(nest.get(LiveConnections)));
  nest.get<AuditTrail>(AuditTrailOf.token).start();
  const server = nest.get(ServerService);
  await server.start();
  nest.get(EventTargets).start();
  nest.get(OpenFgaTuples).start();
  nest.get(AuditWebhook).start();
  await nest.get(Patches).start();
  await nest.get(PoolMounts).start();
  nest.get(PoolsReconciler).start();
  await nest.get(VolumeRecovery).start();
  await nest.get(DaemonStorageService).start();
  await nest.get(ImageSweeper).start();
  nest.get(ImageFetcher).start();
  await nest.get(NetworksReconciler).start();
  nest.get(OverlayReconciler).start();
  nest.get(ForwardingWatch).start();
  nest.get(UplinkWatch).start();
  const recovery = nest.get(InstanceRecovery);
  await nest.get(BackupSweeper).start([nest.get(VolumeBackupKind), nest.get(InstanceBackupKind)]);
  await recovery.start();
  await nest.get(SharedInstances).start();
  await nest.get(LeaseRenewer).start();
  nest.get(InstanceAclsReconciler).start();
  nest.get(DescriptionKeeper).start();
  await nest.get(GuestApiListener).start();
  await nest.get(MachineApi).start();
  const https = nest.get(HttpsListener);
  const log = nest.get<Log>(Log.token);
  await nest.get(ClusterCertificateService).start();
  https.serve(handlers);
  const { api, cluster, metrics } = server.listenAddresses();
  // An address that has gone from the host must not keep the daemon from starting: the socket is how it gets repaired. Nor
  // must that of the clients keep the other members from being heard.
  for (const address of [{ cluster }, { api }, { metrics }])
    await https.listenOn(address).catch((error: unknown) => log.error({ err: error, ...address }, 'could not start the HTTPS listener'));
  await nest
    .get(DnsServer)
    .listenOn(server.config()['core.dns_address'] ?? '')
    .catch((error: unknown) => log.error({ err: error }, 'could not start the DNS server'));
  await nest
    .get(BgpSpeaker)
    .configure(server.config())
    .catch((error: unknown) => log.error({ err: error }, 'could not start the BGP speaker'));
  await nest.get(CertificateTokens).start();
  nest.get(SnapshotScheduler).start([nest.get(VolumeSnapshotKind), nest.get(InstanceSnapshotKind)]);
  nest.get(ImageReplication).start();
  nest.get(ImageRefreshService).start();
  nest.get(MembersService).start();
  nest.get(JoinTokens).start();
  nest.get(ClusterAdmission).start();
  nest.get(EvacuationService).start();
  nest.get(HealingService).start();
  nest.get(RebalanceScheduler).start();
  await nest.get(HostWarnings).start();
  nest.get(WarningsService).start();
  nest.get(DiskWatch).start();
  const lifecycle = nest.get<Lifecycle>(LifecycleOf.token);
  const started = lifecycle.autostarts(recovery.autostart(lifecycle.stopping));
  void started.catch((error: unknown) => log.error({ err: error }, 'could not start instances automatically'));
  return { nest };
}

export async function stopFeatures(features: Features, request: StopRequest, drainMs: number): Promise<void> {
  const { nest } = features;
  await nest.get(HealingService).stop();
  const rebalanced = nest.get(RebalanceScheduler).stop();
  // Who stops the host's instances too can wait for what is under way; who only replaces the daemon should not have to.
  const patienceMs = request.host ? nest.get(ServerService).shutdownPatienceMs : drainMs;
  await nest.get(OperationsService).drain(request.force ? 0 : patienceMs);
  await rebalanced;
  await nest.get(NbdService).stop();
  await nest.get(SnapshotScheduler).stop();
  await nest.get(ImageRefreshService).stop();
  await nest.get(ImageReplication).stop();
  if (request.host) {
    await nest.get(InstanceRecovery).stopAll();
    await nest.get(NetworksReconciler).shutdown();
  }
  nest.get(OverlayReconciler).stop();
  nest.get(CertificateTokens).stop();
  nest.get(MembersService).stop();
  nest.get(JoinTokens).stop();
  nest.get(ClusterAdmission).stop();
  nest.get(ClusterCertificateService).stop();
  await nest.get(HttpsListener).close();
  // A host that goes on without the daemon still forwards packets: its neighbours keep the routes for a while.
  nest.get(BgpSpeaker).close(request.host ? ERRORS.shutdown : undefined);
  await nest.get(DnsServer).close();
  await nest.get(ServerService).stop();
  nest.get(DaemonMetrics).close();
  await nest.get(DescriptionKeeper).stop();
  await nest.get(LeaseRenewer).stop();
  nest.get(SharedInstances).stop();
  await nest.get(MachineApi).stop();
  await nest.get(GuestApiListener).stop();
  nest.get(InstanceAclsReconciler).stop();
  await nest.get(InstanceRecovery).stop();
  await nest.get(ImageFetcher).stop();
  await nest.get(ImageSweeper).stop();
  nest.get(NetworksReconciler).stop();
  await nest.get(ForwardingWatch).stop();
  nest.get(UplinkWatch).stop();
  await nest.get(BackupSweeper).stop();
  await nest.get(PoolsReconciler).stop();
  await nest.get(PoolMounts).stop();
  await nest.get(DiskWatch).stop();
  await nest.get(WarningsService).stop();
  await nest.get(OpenFgaTuples).stop();
  await nest.get(AuditWebhook).stop();
  await nest.get(EventTargets).stop();
  await nest.get<AuditTrail>(AuditTrailOf.token).stop();
}
