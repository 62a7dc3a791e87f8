import { Inject, Injectable } from '@nestjs/common';
import type { Cluster, ClusterPut } from '@incus/api/cluster/cluster.js';
import { invalid } from '@incus/base/fault.js';
import type { EtcdAccess } from '@incus/cluster/etcd/etcd-folder.js';
import { clock } from '../../core/clock.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { etcdAccessFor } from '../log/etcd-request.js';
import { LogSwitch } from '../log/log-switch.js';

/** Where the cluster keeps its log: on its members or in etcd. Only the request that makes the cluster can choose. */
@Injectable()
export class EngineChoice {
  constructor(
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(LogSwitch) private readonly logs: LogSwitch,
  ) {}

  /** The default is left out, as Incus has no such field. */
  shown(): Pick<Cluster, 'x_log_engine'> {
    return this.logs.isOnEtcd ? { x_log_engine: 'etcd' } : {};
  }

  /** @returns Undefined for the embedded log. @throws Fault `invalid` */
  of({ x_etcd: etcd, cluster_address, cluster_token }: ClusterPut): EtcdAccess | undefined {
    if (!etcd) return undefined;
    if (this.thisMember.isClustered) throw invalid('This server is already clustered. The engine of a cluster cannot be changed');
    if (cluster_address !== '' || cluster_token !== '')
      throw invalid('A joining server cannot choose etcd: it gets the settings of the cluster log from the cluster. Leave out x_etcd');
    return etcdAccessFor(etcd, clock.nowMs());
  }
}
