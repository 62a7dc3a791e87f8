import type { INestApplication } from '@nestjs/common';
import { within } from '@incus/base/within.js';
import type { Store } from '@incus/db/store/store.js';
import { FailedJoinSweeper } from '../cluster/join/failed-joins.js';
import { OpenFgaTuples } from '../identity/openfga/openfga-tuples.service.js';
import type { AuditTrail } from '../identity/audit/audit-trail.js';
import { AuditorOf } from '../core/http/auditor.port.js';
import { AcmeRenewal } from '../cluster/acme/acme-renewal.js';
import { RouteCertificatesReconciler } from '../ingress/certificates/certificates.reconciler.js';
import { TargetPins } from '../ingress/routes/target-pins.js';
import { AuditWebhook } from '../identity/audit/audit-webhook.service.js';
import { JoinTokens } from '../cluster/join/join-tokens.service.js';
import { MembersService } from '../cluster/members/members.service.js';
import { CertificateTokens } from '../identity/certificates/certificate-tokens.service.js';
import { EvacuationService } from '../cluster/evacuation/evacuation.service.js';
import { RebalanceScheduler } from '../cluster/evacuation/rebalance-scheduler.js';
import { HealingService } from '../protection/healing/healing.service.js';
import { LeaseKeeper } from '../protection/healing/lease-keeper.js';
import { LeaseRenewer } from '../protection/healing/lease-renewer.js';
import { LeaseExemptionsReconciler } from '../protection/healing/lease-exemptions.reconciler.js';
import { StalledLease } from '../protection/healing/stalled-lease.js';
import { HostWatchdog } from '../protection/healing/host-watchdog.js';
import { OwnReboot } from '../cluster/reboots/own-reboot.js';
import { OrderlyShutdown } from '../protection/healing/orderly-shutdown.js';
import { GuestLeases } from '../protection/replication/core/guest-leases.js';
import { Handovers } from '../cluster/evacuation/handovers.js';
import { SharedInstances } from '../protection/healing/shared-instances.js';
import { StalledPoolHealing } from '../protection/healing/stalled-pool-healing.js';
import { SilentPools } from '../protection/healing/silent-pools.js';
import { VolumeSurrender } from '../protection/healing/volume-surrender.js';
import { LatePools } from '../protection/healing/late-pools.js';
import { EventTargets } from '../core/events/targets/event-targets.service.js';
import { GuestApiListener } from '../instances/guest-api/guest-api-listener.js';
import { MachineApi } from '../instances/guest-api/machine-api.js';
import type { Handlers } from '../core/http/listeners.js';
import { Upgrades, UpgradesOf } from '../core/http/upgrades.js';
import { HostWatch } from '../server/host-state/host-watch.js';
import { ImageFetcher } from '../instances/images/image-fetcher.js';
import { ImageReplication } from '../instances/images/image-replication.js';
import { ImageSweeper } from '../instances/images/image-sweeper.js';
import { ImageRefreshScheduler } from '../instances/images/remote/image-refresh-scheduler.js';
import { sftpRoute } from '../core/files/sftp.upgrade.js';
import { InstanceRuntime } from '../instances/core/instance-runtime.js';
import { InstanceFiles } from '../instances/files/instance-files.js';
import { LiveConnections } from '../instances/migration/live/live-connections.js';
import { MemoryReception } from '../instances/migration/memory/memory-reception.js';
import { MoveReception } from '../instances/migration/move/move-reception.service.js';
import { liveMovesRoute, receptionRoute } from '../instances/migration/move/moves.upgrade.js';
import { EgressReconciler } from '../instances/egress/egress.reconciler.js';
import { InstanceAclsReconciler } from '../instances/update/instance-acls.reconciler.js';
import { DescriptionKeeper } from '../instances/exports/description-keeper.js';
import { ExportRecovery } from '../storage/exports/export-recovery.js';
import { ExportSweeper } from '../storage/exports/export-sweeper.js';
import { InstanceExportKind } from '../instances/exports/instance-export-kind.js';
import { HealthMonitor } from '../instances/health-checks/health-monitor.js';
import { InstanceOutputs } from '../instances/logs/instance-outputs.js';
import { PolicyRestarts } from '../instances/lifecycle/policy-restarts.js';
import { LogTrimmer } from '../instances/logs/log-trimmer.js';
import { LifetimeSweeper } from '../instances/lifetime/lifetime-sweeper.js';
import { ReadyReconciler } from '../instances/runs/ready.reconciler.js';
import { UnhealthyRestarts } from '../instances/lifecycle/unhealthy-restarts.js';
import { InstanceAutostart } from '../instances/startup/instance-autostart.js';
import { InterruptedUpdates } from '../instances/startup/interrupted-updates.js';
import { InstanceRecovery } from '../instances/startup/instance-recovery.js';
import { InstanceSnapshotKind } from '../instances/snapshots/instance-snapshot-kind.js';
import { Lifecycle, LifecycleOf } from '../core/lifecycle.js';
import { Log } from '../core/log.js';
import { IdleHeap } from './idle-heap.js';
import { DaemonMetrics } from '../monitoring/metrics/daemon-metrics.js';
import { UplinkWatch } from '../networks/watches/uplink-watch.js';
import { ERRORS } from '../networks/bgp/bgp-message.js';
import { BgpSpeaker } from '../networks/bgp/bgp-speaker.js';
import { DnsServer } from '../networks/dns/dns-server.js';
import { InstanceNeeds } from '../instances/ports/instance-needs.js';
import { PortNatReconciler } from '../instances/update/port-nat.reconciler.js';
import { ClosedGuestsReconciler } from '../networks/nics/closed-guests.reconciler.js';
import { FirewallsReconciler } from '../networks/reconcile/firewalls.reconciler.js';
import { PolicyUpgrade } from '../stacks/policy-upgrade.js';
import { MetricsAddressReconciler } from '../monitoring/metrics/metrics-address.reconciler.js';
import { MeshEndpointReconciler } from '../networks/mesh/mesh-endpoint.reconciler.js';
import { MeshPortsReconciler } from '../networks/mesh/mesh-ports.reconciler.js';
import { OverlayReconciler } from '../networks/ovn/overlay.reconciler.js';
import { NetworksReconciler } from '../networks/reconcile/networks.reconciler.js';
import { operationWebsocketRoute } from '../core/operations/operations.upgrade.js';
import { OperationHistory } from '../core/operations/history/operation-history.service.js';
import { OperationsService } from '../core/operations/operations.service.js';
import { RevokedOperations } from '../core/operations/revoked-operations.js';
import { ReplicasReconciler } from '../protection/replication/holding/replicas.reconciler.js';
import { ReplicaReception } from '../protection/replication/receiving/replica-reception.js';
import { ReplicationScheduler } from '../protection/replication/sending/replication-scheduler.js';
import { DiskWatch } from '../server/disk-watch.js';
import { HttpsListener } from '../server/https-listener.js';
import { DaemonStorageService } from '../storage/daemon-storage/daemon-storage.service.js';
import { Patches } from '../storage/pools/patches.js';
import { PoolsReconciler } from '../storage/pools/pools.reconciler.js';
import { HeldVolumes } from '../storage/custom-volumes/held-volumes.js';
import { RemoteVolumesReconciler } from '../storage/custom-volumes/remote-volumes.reconciler.js';
import { PoolMounts } from '../storage/pools/pool-mounts.js';
import { VolumeFiles } from '../storage/volume-files/volume-files.js';
import { VolumeExportKind } from '../storage/volume-exports/volume-export-kind.js';
import { UsageRecorder } from '../monitoring/usage-history/usage-recorder.js';
import { LocalAdministrators } from '../identity/browser/local-administrators.js';
import { UsageSweeper } from '../monitoring/usage-history/usage-sweeper.js';
import { HostWarnings } from '../core/warnings/host-warnings.js';
import { WarningsService } from '../core/warnings/warnings.service.js';
import { VolumeSnapshotKind } from '../storage/volume-snapshots/volume-snapshot-kind.js';
import { SnapshotScheduler } from '../storage/snapshots/snapshot-scheduler.js';
import { ChangeRecordSweeper } from '../instances/disk-views/change-record-sweeper.js';
import { DiskViewsService } from '../instances/disk-views/disk-views.service.js';
import { NbdService } from '../instances/nbd/nbd.service.js';
import { InstancesService } from '../instances/listing/instances.service.js';
import { InstancePorts } from '../instances/ports/instance-ports.service.js';
import { portForwardRoute } from '../instances/ports/port-forward.upgrade.js';
import { nbdRoutes } from '../instances/nbd/nbd.upgrade.js';
import { ServerConfigService } from '../server/server-config.service.js';
import { listenAddresses } from '../server/configured-listeners.js';
import { EnvironmentService } from '../server/environment.service.js';
import { ClusterCertificateReconciler } from '../cluster/members/cluster-certificate.reconciler.js';
import { SyslogListener } from '../core/events/syslog-listener.js';
import { BackupScheduler } from '../protection/backups/backup-scheduler.js';
import { ResticRunner } from '../protection/backups/core/restic-runner.js';
import { BucketExportKind } from '../storage/buckets/exports/bucket-export-kind.js';
import { GatewayExportSweeper } from '../storage/buckets/exports/gateway-export-sweeper.js';
import { OpenBuckets } from '../storage/buckets/core/open-buckets.js';
import { BUCKETS_ADDRESS, S3Listener } from '../storage/buckets/s3/s3-listener.js';
import { GatewayRecovery } from '../storage/buckets/core/gateway-recovery.js';
import { Journal } from '../core/changes/journal.js';
import { Recovery } from '../core/changes/recovery.js';
import { MoveEnds } from '../instances/migration/ends/move-ends.js';
import { recordHandlers } from './record-handlers.js';
import { VOLUME_RECORDS } from '../storage/custom-volumes/volume-handlers.js';
import { InstanceLinks } from '../storage/instance-volumes/instance-links.js';
import { changeParticipants } from './change-participants.js';
import { ChangeRunner } from '../core/changes/change-runner.js';
import { syncNewData } from '../storage/core/usable-pool.js';
import { Participants } from '../core/changes/participants.js';
import { TrustStore } from '../core/access/trust.js';
import { type TrustedClock, TrustedClockOf } from '../core/member/trusted-clock.js';
import { Notifier } from '../monitoring/notifications/notifier.js';
import { FloatingLeases } from '../protection/floating/floating-leases.js';
import { FloatingReconciler } from '../protection/floating/floating.reconciler.js';
import { BackendReporter } from '../instances/health-checks/backend-reporter.js';
import { ProxyReconciler } from '../ingress/proxy/proxy.reconciler.js';
import { BgpPrefixes } from '../networks/bgp/bgp-prefixes.js';
import { MeshTargetsReconciler } from '../networks/load-balancers/mesh-targets.reconciler.js';
import { StallWatch } from '../monitoring/health/facts/stall-watch.js';
import { AnnouncedRestart } from '../protection/healing/announced-restart.js';
import { FrozenGuests } from '../protection/healing/frozen-guests.js';
import { NicMtusReconciler } from '../instances/update/nic-mtus.reconciler.js';
import { type Features, type Step, whileQuorumLasts } from '../core/stop-steps.js';
import { ClusterInstances } from '../core/member/own-instances/cluster-instances.js';
import { OwnInstances } from '../core/member/own-instances/own-instances.js';
import { StoreOf } from '../core/store.port.js';
import { ColdStart } from '../protection/healing/cold-start.js';
import { OffMembers } from '../protection/healing/off-members.js';
import { OwnShutdown } from '../cluster/reboots/own-shutdown.js';
import { OwnLease } from '../protection/healing/own-lease.js';
import { OwnRequests } from '../core/http/own-requests.js';
import { WorkflowRecovery } from '../core/workflows/workflow-recovery.js';
import { workflowKinds } from './workflow-kinds.js';
import { StartOrder } from '../cluster/evacuation/start-order.js';
import { BootOrder } from '../instances/startup/boot-order.js';
import { SharedNetworkRestarts } from '../instances/lifecycle/shared-network-restarts.js';
import { UpdateGates } from '../instances/ports/update-gates.js';
import { EndRecorder } from '../instances/ends/end-recorder.js';
import { PathWaits } from '../instances/lifecycle/path-waits.js';
import { KnownPaths } from '../instances/lifecycle/start/known-paths.js';

/** For the rebalancer to undo a move that the stop has cancelled. */
const CANCELLED_MOVE_MS = 20_000;

export async function startFeatures(nest: INestApplication, handlers: Handlers): Promise<Features> {
  const steps = stepsOf(nest, handlers);
  for (const step of steps) await step.start?.();
  return { steps, store: nest.get<Store>(StoreOf.token), log: nest.get<Log>(Log.token) };
}

/** For a host that shuts down while its daemon still waits for a quorum. The guests of the previous daemon may be running. */
export async function stopGuestsBeforeStart(nest: INestApplication): Promise<void> {
  nest.get(InstanceRuntime).isHostStopping = true;
  nest.get(FrozenGuests).findFrozen();
  await nest.get(InstanceRecovery).findGuests();
  await nest.get(InstanceAutostart).stopAll(nest.get(PoolMounts).silentServers);
  nest.get(OwnLease).endDeputy();
  await nest.get(HostWatchdog).stop({ host: true });
}

/** Steps start from the top and stop from the bottom, so each one can rely on those above it for its whole life. */
function stepsOf(nest: INestApplication, handlers: Handlers): Step[] {
  const log = nest.get<Log>(Log.token);
  const lifecycle = nest.get<Lifecycle>(LifecycleOf.token);
  const logFailure = (message: string) => (error: unknown) => log.error({ err: error }, message);
  const server = nest.get(ServerConfigService);
  const syslog = nest.get(SyslogListener);
  const warnings = nest.get(WarningsService);
  const overlays = nest.get(OverlayReconciler);
  const exportSweeper = nest.get(ExportSweeper);
  const exportKinds = [nest.get(VolumeExportKind), nest.get(InstanceExportKind), nest.get(BucketExportKind)];
  const autostart = nest.get(InstanceAutostart);
  const https = nest.get(HttpsListener);
  const s3 = nest.get(S3Listener);
  const dns = nest.get(DnsServer);
  const bgp = nest.get(BgpSpeaker);
  const snapshots = nest.get(SnapshotScheduler);
  const [journal, recovery] = [nest.get(Journal), nest.get(Recovery)];
  const rebalancer = nest.get(RebalanceScheduler);
  const floating = nest.get(FloatingReconciler);
  const shutdown = nest.get(OrderlyShutdown);
  const clusterShutdown = nest.get(OwnShutdown);
  return [
    { title: 'power-off', hasOwnDeadline: true, stop: ({ host }) => (host ? clusterShutdown.powerOffIfAsked() : undefined) },
    nest.get(OwnInstances),
    nest.get(ClusterInstances),
    nest.get(LeaseKeeper),
    shutdown,
    nest.get(GuestLeases),
    { start: () => registerUpgrades(nest) },
    { start: () => nest.get(OwnRequests).serve(handlers.request) },
    { stop: () => nest.get<TrustedClock>(TrustedClockOf.token).stop() },
    { stop: () => nest.get<TrustStore>(TrustStore.token).reviews.stop() },
    nest.get<AuditTrail>(AuditorOf.token),
    nest.get(EndRecorder),
    { stop: () => nest.get(DaemonMetrics).close() },
    new IdleHeap(log),
    nest.get(EnvironmentService),
    {
      start: () => syslog.listen(server.values().bool('core.syslog_socket')).catch(logFailure('could not open the syslog socket')),
      stop: () => syslog.listen(false),
    },
    nest.get(EventTargets),
    nest.get(OpenFgaTuples),
    nest.get(AuditWebhook),
    // Apart from its start: the steps below report warnings until they stop, and this waits until those are stored.
    { title: 'warnings', stop: () => warnings.stop() },
    // Early, because the first `GET /1.0` needs the same probes.
    { start: () => void autostart.warnOfObstacles().catch(logFailure('could not probe the instance drivers')) },

    { start: () => recovery.register(recordHandlers(nest)) },
    { start: () => nest.get(ChangeRunner).connect((pool) => syncNewData(nest.get(PoolMounts).usable(pool))) },
    { start: () => nest.get(Participants).register(changeParticipants(nest)) },
    { start: () => nest.get(BootOrder).register(nest.get(StartOrder)) },
    { start: () => nest.get(InterruptedUpdates).expect(journal.list('instance-update')) },
    nest.get(Patches),
    // Before the mounts, so that the waits for stalled disks overlap.
    nest.get(StallWatch),
    nest.get(PoolMounts),
    nest.get(PoolsReconciler),
    { start: () => recovery.ofKinds(...VOLUME_RECORDS) },
    nest.get(HeldVolumes),
    nest.get(RemoteVolumesReconciler),
    nest.get(DaemonStorageService),
    nest.get(OpenBuckets),
    { start: () => recovery.ofKinds('bucket-creation') },
    { start: () => nest.get(GatewayRecovery).start(journal, recovery) },
    nest.get(GatewayExportSweeper),
    // Early, because a backup repository may be in a bucket of this server.
    {
      start: () => s3.listenOn(server.config()[BUCKETS_ADDRESS] ?? '').catch(logFailure('could not start the S3 listener')),
      stop: () => s3.stop(),
    },
    nest.get(ResticRunner),
    nest.get(ImageSweeper),
    nest.get(ImageFetcher),

    nest.get(MeshPortsReconciler),
    nest.get(NetworksReconciler),
    nest.get(MeshEndpointReconciler),
    nest.get(MeshTargetsReconciler),
    // Apart from its stop: the repair of OVN begins as soon as the networks are up, but has to end together with their shutdown below.
    { start: () => overlays.start() },
    nest.get(UplinkWatch),

    { start: () => nest.get(InstanceLinks).removeHalfMade() },
    nest.get(KnownPaths),
    nest.get(InstanceRecovery),
    nest.get(MoveEnds),
    { stop: () => recovery.stop() },
    { start: () => nest.get(ExportRecovery).run(exportKinds) },
    { start: () => exportSweeper.start(exportKinds), stop: () => exportSweeper.stop() },
    nest.get(UpdateGates),
    nest.get(HealthMonitor),
    nest.get(BackendReporter),
    nest.get(ProxyReconciler),
    nest.get(Handovers),
    nest.get(SharedInstances),
    { start: () => nest.get(LeaseKeeper).relieve() },
    { start: () => nest.get(GuestLeases).watchGuests() },
    nest.get(AnnouncedRestart),
    nest.get(OffMembers),
    nest.get(LeaseRenewer),
    nest.get(FrozenGuests),
    nest.get(StalledLease),
    nest.get(HostWatchdog),
    nest.get(VolumeSurrender),
    nest.get(ReplicasReconciler),
    nest.get(ClosedGuestsReconciler),
    nest.get(InstanceAclsReconciler),
    nest.get(EgressReconciler),
    nest.get(NicMtusReconciler),
    // It starts the reconciler of other firewalls, which stops below: at a shutdown those firewalls may stop before the guests.
    nest.get(InstanceNeeds),
    nest.get(PortNatReconciler),
    nest.get(DescriptionKeeper),
    nest.get(GuestApiListener),
    nest.get(MachineApi),

    nest.get(ClusterCertificateReconciler),
    nest.get(AcmeRenewal),
    nest.get(RouteCertificatesReconciler),
    nest.get(TargetPins),
    { start: () => listenForHttps(https, server, handlers, log), stop: () => https.close() },
    nest.get(MetricsAddressReconciler),
    nest.get(PolicyUpgrade),
    {
      start: () => dns.listenOn(server.config()['core.dns_address'] ?? '').catch(logFailure('could not start the DNS server')),
      stop: () => dns.close(),
    },
    {
      start: () => bgp.configure(server.config()).catch(logFailure('could not start the BGP speaker')),
      // A host still forwards packets without the daemon, so its peers keep the routes for a while.
      stop: ({ host }) => bgp.close(host ? ERRORS.shutdown : undefined),
    },
    {
      title: 'floating addresses',
      start() {
        https.isForeign = (address) => floating.isFloating(address);
        nest.get(FloatingLeases).onLapse = (isLapsed) => nest.get(BgpPrefixes).setLapsed(isLapsed);
        floating.start();
      },
      stop: () => floating.stop().catch(logFailure('could not keep the floating addresses for the restart')),
    },
    // In the background, because it calls the other members.
    { start: () => void recovery.ofKinds('cluster-creation') },
    nest.get(CertificateTokens),
    nest.get(MembersService),
    nest.get(JoinTokens),
    nest.get(FailedJoinSweeper),
    nest.get(HostWarnings),
    // Apart from its stop: it resolves the warnings of earlier runs that no step above has raised again.
    { start: () => warnings.start() },
    nest.get(DiskWatch),
    nest.get(LogTrimmer),
    nest.get(InstanceOutputs),
    nest.get(LocalAdministrators),
    nest.get(UsageSweeper),
    nest.get(UsageRecorder),

    // The steps below stop while the API is still served.
    {
      title: 'networks',
      needsNoQuorum: true,
      async stop({ host }) {
        if (host) await nest.get(NetworksReconciler).shutdown();
        // At once: it must not bring up networks that were just shut down.
        overlays.stop();
      },
    },
    {
      title: 'instances',
      hasOwnDeadline: true,
      async stop({ host }) {
        if (!host) return;
        nest.get(InstanceRuntime).isHostStopping = true;
        const notStopped = await autostart.stopAll(nest.get(PoolMounts).silentServers);
        const notUpdated = await shutdown.sendLastUpdates(server.shutdownPatienceMs);
        await clusterShutdown.awaitOthers([...notStopped, ...notUpdated]);
      },
    },
    { stop: () => nest.get(FirewallsReconciler).stop() },
    nest.get(HostWatch),
    nest.get(ImageReplication),
    nest.get(ImageRefreshScheduler),
    { start: () => snapshots.start([nest.get(VolumeSnapshotKind), nest.get(InstanceSnapshotKind)]), stop: () => snapshots.stop() },
    nest.get(ReplicationScheduler),
    nest.get(LeaseExemptionsReconciler),
    nest.get(NbdService),
    nest.get(DiskViewsService),
    nest.get(ChangeRecordSweeper),
    nest.get(LifetimeSweeper),
    nest.get(EvacuationService),
    {
      title: 'operations',
      start: () => rebalancer.start(),
      hasOwnDeadline: true,
      async stop({ host, force, drainMs }) {
        // The rebalancer waits for its move, which the drain may have to cancel.
        const rebalanced = rebalancer.stop();
        // A host shutdown can wait for running operations. A restart of the daemon should not have to.
        const patienceMs = host ? server.shutdownPatienceMs : drainMs;
        const operations = nest.get(OperationsService);
        const drained = operations.drain(force ? 0 : patienceMs).then(() => within(CANCELLED_MOVE_MS, rebalanced));
        if (!(await whileQuorumLasts(nest.get<Store>(StoreOf.token), drained))) await operations.drain(0);
      },
    },
    nest.get(ReadyReconciler),
    nest.get(PathWaits),
    nest.get(UnhealthyRestarts),
    nest.get(SharedNetworkRestarts),
    { stop: () => nest.get(PolicyRestarts).stop() },
    nest.get(BackupScheduler),
    nest.get(ColdStart),
    nest.get(HealingService),
    nest.get(SilentPools),
    nest.get(StalledPoolHealing),
    nest.get(OperationHistory),
    nest.get(RevokedOperations),
    nest.get(Notifier),
    clusterShutdown,
    { start: () => nest.get(InterruptedUpdates).startAgain(lifecycle.stopping) },
    { start: () => nest.get(LatePools).start(lifecycle.stopping, (pool) => nest.get(DaemonStorageService).followPool(pool)) },
    {
      start: () =>
        void lifecycle.autostarts(autostart.startAll(lifecycle.stopping)).catch(logFailure('could not start instances automatically')),
    },
    { start: () => nest.get(WorkflowRecovery).start(Object.values(workflowKinds(nest))), stop: () => nest.get(WorkflowRecovery).stop() },
    nest.get(OwnReboot),
    {
      title: 'announcement',
      async stop({ host }) {
        const restart = nest.get(AnnouncedRestart);
        if (!host) await restart.announce();
        else if (await shutdown.announce()) await restart.untilPrepared();
      },
    },
    {
      title: 'handover of floating addresses',
      stop: ({ host }) => (host ? floating.leave() : floating.stay().catch(logFailure('could not promise to keep the floating addresses'))),
    },
  ];
}

function registerUpgrades(nest: INestApplication): void {
  const upgrades = nest.get<Upgrades>(UpgradesOf.token);
  upgrades.register(operationWebsocketRoute(nest.get(OperationsService)));
  upgrades.register(sftpRoute('/1.0/instances/:name/sftp', nest.get(InstanceFiles)));
  upgrades.register(sftpRoute('/1.0/storage-pools/:pool/volumes/:type/:volume/sftp', nest.get(VolumeFiles)));
  for (const route of nbdRoutes(nest.get(NbdService))) upgrades.register(route);
  upgrades.register(portForwardRoute(nest.get(InstancesService), nest.get(InstancePorts)));
  upgrades.register(receptionRoute('moves', nest.get(MoveReception)));
  upgrades.register(receptionRoute('memory', nest.get(MemoryReception)));
  upgrades.register(liveMovesRoute(nest.get(LiveConnections)));
  upgrades.register(receptionRoute('replicas', nest.get(ReplicaReception)));
}

/** An address that the host has lost must not keep the daemon from starting, or from listening on its other addresses. */
async function listenForHttps(https: HttpsListener, server: ServerConfigService, handlers: Handlers, log: Log): Promise<void> {
  https.serve(handlers);
  const { api, cluster, metrics } = listenAddresses(server.config());
  // The API's address first: it may cover that of the cluster, and then only its socket was kept over a restart.
  for (const address of [{ api }, { cluster }, { metrics }])
    await https.listenOn(address).catch((error: unknown) => log.error({ err: error, ...address }, 'could not start the HTTPS listener'));
}
