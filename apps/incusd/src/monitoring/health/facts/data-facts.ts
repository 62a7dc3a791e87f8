import { Inject, Injectable } from '@nestjs/common';
import type { Store } from '@incus/db/store/store.js';
import { ClusterInstances } from '../../../core/member/own-instances/cluster-instances.js';
import { StoreOf } from '../../../core/store.port.js';
import { ProtectionService } from '../../../protection/status/protection.service.js';
import type { ClusterFacts } from './cluster-facts.js';
import { KeptBackupFacts } from './kept-backup-facts.js';
import { ReplicaFacts } from './replica-facts.js';
import { StackFactsReader } from './stack-facts.js';

/** Gathers how the data of the whole cluster is protected: by failovers, replicas and backups. Also the state of its stacks. */
@Injectable()
export class DataFacts {
  private readonly replicas: ReplicaFacts;
  private readonly backups: KeptBackupFacts;

  constructor(
    @StoreOf store: Store,
    @Inject(ClusterInstances) private readonly instances: ClusterInstances,
    @Inject(ProtectionService) private readonly protection: ProtectionService,
    @Inject(StackFactsReader) private readonly stacks: StackFactsReader,
  ) {
    this.replicas = new ReplicaFacts(store, instances);
    this.backups = new KeptBackupFacts(store, instances);
  }

  async read(): Promise<Pick<ClusterFacts, 'protection' | 'replication' | 'repositoryBackups' | 'stacks' | 'unread'>> {
    const [protection, replication, repositoryBackups, stacks] = await Promise.all([
      this.protection.recent(),
      this.replicas.read(),
      this.backups.read(),
      this.stacks.read(),
    ]);
    return { protection, replication, repositoryBackups, stacks, unread: this.instances.unread() };
  }
}
