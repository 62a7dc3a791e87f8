import { Inject, Injectable } from '@nestjs/common';
import { type EgressEntry, egressListsOf, type InstanceEgress, type PastEgress } from '@incus/api/instances/egress.js';
import { allowsEgress, effectiveEgress, EGRESS_KEY, formatEgressRule, parseEgressList } from '@incus/api/instances/egress-config.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { hasEgressList, networkOfNic } from '@incus/db/repositories/networks/egress.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { instanceKey } from '../../core/access/qualified-names.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { StoreOf } from '../../core/store.port.js';
import { devicesOfType } from '../core/device-selectors.js';
import { resourcesOf } from '../core/instance-resources.js';
import { EgressReconciler } from './egress.reconciler.js';
import { OwnGateway } from './own-gateway.js';
import { RefusalRecords } from './refusal-records.js';

/** So many of the longest names fit into one value of the history. */
const KEPT_MAX = 40;

@Injectable()
export class EgressService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(OwnGateway) private readonly gateway: OwnGateway,
    @Inject(EgressReconciler) private readonly reconciler: EgressReconciler,
    @Inject(RefusalRecords) private readonly refusals: RefusalRecords,
    @Inject(OperationsService) private readonly operations: OperationsService,
  ) {}

  /** Call on the member of the instance. */
  async state(instance: InstanceRecord): Promise<InstanceEgress> {
    const { project, name, expandedConfig } = instance;
    const allowed = await this.store.read((view) => effectiveEgress(expandedConfig, getProject(view, project).config));
    const beyond = parseEgressList(expandedConfig[EGRESS_KEY]).filter((rule) => !allowsEgress(allowed ?? [], rule));
    const refused = allowed === undefined ? [] : await this.refusedOf(instance);
    return {
      limited: allowed !== undefined,
      allowed: allowed?.map(formatEgressRule) ?? [],
      beyond_project: beyond.map(formatEgressRule),
      error: this.reconciler.problemOf(instance) || (allowed === undefined ? '' : this.gateway.problem),
      dropped_packets: await this.gateway.driver.droppedPackets(instanceKey(project, name)),
      ...egressListsOf(refused),
    };
  }

  /** Also records that there were none, or an earlier instance of that name would answer. A failure fails only its own operation. */
  async keepInHistory(instance: InstanceRecord): Promise<void> {
    if (!this.store.readNow((view) => hasEgressList(view, instance))) return;
    await this.operations.begin(undefined, {
      description: 'Recording refused connections',
      project: instance.project,
      resources: resourcesOf(instance),
      run: async (operation) => {
        const lists = egressListsOf((await this.refusedOf(instance)).slice(0, KEPT_MAX));
        operation.updateMetadata({ x_egress: { instance: instance.name, ...lists } satisfies PastEgress });
      },
    }).done;
  }

  private async refusedOf(instance: InstanceRecord): Promise<EgressEntry[]> {
    const refused = await this.refusals.of(instanceKey(instance.project, instance.name));
    return this.withoutSearches(instance, refused).sort((a, b) => b.last_at.localeCompare(a.last_at));
  }

  /** A guest repeats a failed lookup below each of its search domains. */
  private withoutSearches({ project, expandedDevices }: InstanceRecord, refused: readonly EgressEntry[]): EgressEntry[] {
    const domains = devicesOfType(expandedDevices, 'nic')
      .map(([, nic]) => this.store.readNow((view) => networkOfNic(view, project, nic))?.config['dns.domain'] || 'incus')
      .flatMap((domain) => [domain, `${project}.${domain}`]);
    const repeats = new Set(refused.flatMap(({ destination }) => domains.map((domain) => `${destination}.${domain}`)));
    return refused.filter(({ destination }) => !repeats.has(destination));
  }
}
