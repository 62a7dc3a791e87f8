import { Inject, Injectable } from '@nestjs/common';
import { RELEASE } from '@incus/api/server/release.js';
import { storedBackups } from '@incus/db/repositories/storage/exports.repository.js';
import { remembered } from '@incus/db/store/remembered.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../core/clock.js';
import { KeptResult } from '../../core/kept-result.js';
import { MembersService } from '../../cluster/members/members.service.js';
import { isNearItsEnd } from '../health/checks/credentials.js';
import { Credentials } from '../health/facts/credentials.js';
import { faultTolerance } from '../../core/member/fault-tolerance.js';
import { Workload } from '../health/facts/workload.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { gaugeText, type Sample, seriesText } from './exposition.js';
import { maintenanceSeries } from './maintenance-series.js';
import { memberSeries } from './member-series.js';
import { describeAll } from '../../protection/replication/core/replication-status.js';
import { replicationSeries } from './replication-series.js';
import { workloadSeries } from './workload-series.js';
import { nodesNow } from '@incus/db/repositories/cluster/nodes.repository.js';

/** Measuring a pool may start a program. The alerts on these series wait for minutes anyway. */
const KEPT_MS = 30_000;

/** The certificates of servers have a series of their own. */
const CLIENT_CREDENTIALS = ['client', 'metrics', 'token'] as const;

const backupsNow = remembered(storedBackups);

/** The facts of `incus cluster health` that this member knows by itself. A scrape asks no other member and needs no quorum. */
@Injectable()
export class ClusterMetrics {
  private readonly kept = new KeptResult<string>(KEPT_MS);

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(MembersService) private readonly members: MembersService,
    @Inject(Workload) private readonly workload: Workload,
    @Inject(Credentials) private readonly credentials: Credentials,
  ) {}

  async text(): Promise<string> {
    const [kept, etcd] = await Promise.all([this.kept.get(() => this.measure()), this.etcdText()]);
    return `${kept}${etcd}${this.thisMember.isClustered ? this.clusterText() : ''}`;
  }

  private async measure(): Promise<string> {
    const ending = this.credentials.read().filter((credential) => isNearItsEnd(credential, clock.nowMs()));
    const { newestAt } = backupsNow(this.store);
    return [
      workloadSeries(await this.workload.read()),
      replicationSeries(await describeAll(this.store, this.thisMember.id)),
      gaugeText(
        'incus_credentials_expiring',
        'Trusted certificates and API tokens that are near their end or have expired.',
        CLIENT_CREDENTIALS.map((type) => [{ type }, ending.filter((one) => one.type === type).length]),
      ),
      newestAt === undefined
        ? ''
        : seriesText(
            'incus_backup_newest_timestamp_seconds',
            'gauge',
            'Creation time of the newest stored backup.',
            Date.parse(newestAt) / 1000,
          ),
    ].join('');
  }

  private async etcdText(): Promise<string> {
    const state = await this.store.log.service?.inspect();
    if (state === undefined) return '';
    const { problem, databaseBytes } = state;
    return [
      seriesText('incus_etcd_usable', 'gauge', '1 if etcd takes changes from this member, else 0.', Number(problem === undefined)),
      databaseBytes === undefined
        ? ''
        : seriesText('incus_etcd_database_size_bytes', 'gauge', 'Size of the database of etcd, in bytes.', databaseBytes),
    ].join('');
  }

  private clusterText(): string {
    const { store, peers } = this;
    const status = store.log.status();
    const others = peers.others();
    const lags = others.flatMap((node): Sample[] => {
      const { match, reachable } = status.members.find(({ id }) => id === node.identity?.member) ?? {};
      return reachable && match ? [[{ follower: node.name }, Math.max(0, status.commit - match)]] : [];
    });
    const versions = new Set([RELEASE, ...others.map((node) => peers.versionOf(node))]);
    const isFinalized = store.schemaVersion >= store.newestSchema;
    return [
      memberSeries(this.members.listNow()),
      store.readNow(maintenanceSeries),
      seriesText(
        'incus_cluster_fault_tolerance',
        'gauge',
        'Members that may still fail; negative without a quorum.',
        faultTolerance(status, nodesNow(this.store)),
      ),
      seriesText('incus_cluster_versions', 'gauge', 'Number of different releases that the members run.', versions.size),
      seriesText(
        'incus_cluster_upgrade_finalized',
        'gauge',
        '0 while the database has the schema of an older release.',
        Number(isFinalized),
      ),
      gaugeText('incus_raft_follower_lag_entries', 'On the leader: committed log entries that a follower lacks.', lags),
    ].join('');
  }
}
