import { isDeepStrictEqual } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import { publicMessageOf } from '@incus/base/fault.js';
import { within } from '@incus/base/within.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { hasEgressLists, withEgressAmong } from '@incus/db/repositories/networks/egress.repository.js';
import { listPortsOfInstance } from '@incus/db/repositories/networks/mesh.repository.js';
import type { Commit, Store, View } from '@incus/db/store/store.js';
import type { NicSpec } from '@incus/drivers/instance/spec/nic.js';
import { instanceKey } from '../../core/access/qualified-names.js';
import { LOCK_TIMEOUT_MS } from '../../core/changes/lock-wait.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type AppliedObject, type ApplyFailure, ApplyFailures } from '../../core/member/apply-failures.js';
import { disksOf, untilLate } from '../../core/stalls.js';
import { StoreOf } from '../../core/store.port.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';
import type { AclEnforcer } from '../../networks/acls/acl-enforcer.js';
import { nicEgress } from '../../networks/nics/nic-egress.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { attachedNics } from '../devices/nic/nic-selectors.js';
import { hostNameOf } from '../devices/nic/nic-specs.js';
import { LiveUpdate } from '../update/live-update.service.js';
import { SETTINGS_TABLES } from './gateway-settings.js';
import { OwnGateway } from './own-gateway.js';

const RETRY_MS = 10_000;
/** Starts and stops share a pass, and a changed network is applied before it. */
const PAUSE_MS = 1_000;

type Change = Commit['changes'][number];

const NETWORK_TABLES = /^(networks_(config|acls|address_sets)|mesh_ports)/;

/**
 * Applies to running instances what their allow lists depend on: the project's list, networks and ACLs. A start, and a change of the
 * instance itself, apply the list through the driver.
 */
@Injectable()
export class EgressReconciler implements AclEnforcer {
  private readonly passes: Loop = new Loop(
    () => this.pass(),
    (err) => {
      this.log.error({ err }, 'could not apply egress lists');
      // Ports may still be blocked.
      this.passes.after(RETRY_MS);
    },
  );
  private readonly failures = new ApplyFailures();
  private readonly warned = new Set<number>();
  private unwatch: (() => void)[] = [];
  private isInUse = false;
  private changedAt = 0;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(LiveUpdate) private readonly live: LiveUpdate,
    @Inject(OwnGateway) private readonly gateway: OwnGateway,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Log private readonly log: Log,
  ) {}

  /** Call after the running instances are known. */
  start(): void {
    this.unwatch = [
      this.store.watch((commit) => this.hear(commit), { onGap: () => void this.passes.now() }),
      this.runtime.onChange(() => this.isInUse && this.passes.after(PAUSE_MS)),
    ];
    void this.passes.now();
  }

  async stop(): Promise<void> {
    for (const unwatch of this.unwatch) unwatch();
    void this.passes.stop();
    await this.gateway.stop();
  }

  async reconcile(): Promise<ApplyFailure[]> {
    await this.passes.now();
    return this.failures.all;
  }

  /** Empty unless the instance still has an earlier list, or none. */
  problemOf(instance: InstanceRecord): string {
    const { project, name } = instance;
    const failure = this.failures.all.find((one) => one.project === project && one.name === name);
    if (this.portsOf(instance).some((port) => this.gateway.closedPorts.has(port)))
      return `All traffic is blocked until the egress list can be applied: ${failure?.reason ?? 'Instance is busy'}`;
    return failure === undefined ? '' : notApplied(failure.reason);
  }

  private hear(commit: Commit): void {
    const { revision, changes } = commit;
    this.gateway.followInstances(commit);
    const isOfKey = ({ before, after }: Change): boolean => String((after ?? before)?.['key']).startsWith('egress.');
    const isHere = ({ before, after }: Change): boolean => {
      const id = (after ?? before)?.['instance_id'];
      return typeof id !== 'number' || this.runtime.isActive(id) || this.runtime.isBusy(id);
    };
    if (this.isInUse && changes.some(({ table }) => SETTINGS_TABLES.includes(table))) this.gateway.driver.repairSoon();
    const ofKeys = changes.filter((change) => isOfKey(change) && isHere(change));
    const ofNetworks = this.isInUse && changes.some((change) => NETWORK_TABLES.test(change.table) && isHere(change));
    // An instance that starts later, or comes here, then causes a pass.
    if (changes.some(isOfKey)) this.isInUse = true;
    if (ofKeys.length === 0 && !ofNetworks) return;
    this.changedAt = revision;
    if (ofNetworks || ofKeys.some(({ table }) => table !== 'instances_config')) void this.passes.now();
    this.passes.after(PAUSE_MS);
  }

  private async pass(): Promise<void> {
    const attached = new Set((await this.gateway.driver.guests()).map((guest) => guest.instanceKey));
    const wasInUse = this.isInUse;
    this.isInUse = attached.size > 0 || this.store.readNow(hasEgressLists);
    if (!this.isInUse && !wasInUse) return this.gateway.closedPorts.set([]);
    const concerned = this.store.readNow((view) => this.concerned(view, attached));
    // The first pass must not open a port that the previous daemon has closed.
    await this.closeUnlisted((id) => !wasInUse || this.runtime.isBusy(id) || this.warned.has(id));
    await Promise.all([this.gateway.apply(), ...concerned.map((instance) => this.reconcileOne(instance))]);
    await this.closeUnlisted((id) => this.warned.has(id));
    await this.gateway.apply();
    this.failures.keepOnly(concerned.map(objectOf));
    for (const id of this.warned) if (!concerned.some((one) => one.id === id)) this.resolveWarning(id);
    if (this.warned.size > 0) this.passes.after(RETRY_MS);
  }

  /** Blocks the NICs of these instances that need a list and have none yet. A failure must not keep the lists from the others. */
  private async closeUnlisted(isWaiting: (id: number) => boolean): Promise<void> {
    const listed = new Set((await this.gateway.driver.guests()).map(({ hostName }) => hostName));
    const waiting = this.store.readNow((view) =>
      withEgressAmong(view, this.runtime.runningIds().filter(isWaiting)).flatMap((id) => findInstanceById(view, id) ?? []),
    );
    const ports = waiting.flatMap((instance) => this.portsOf(instance)).filter((port) => !listed.has(port));
    await this.gateway.closedPorts.set(ports).catch((err: unknown) => {
      this.log.error({ err }, 'could not block or unblock the NICs that wait for an egress list');
      this.passes.after(RETRY_MS);
    });
  }

  /** The row has the names only after a start, and the runtime only for a start by this daemon. */
  private portsOf(instance: InstanceRecord): string[] {
    const applied = this.runtime.applied(instance.id)?.nics.map(({ hostName }) => hostName);
    return applied ?? attachedNics(instance.expandedDevices).map(([device, nic]) => hostNameOf(instance, device, nic));
  }

  /** The instances that need a list, also while they start, and those that still have one. */
  private concerned(view: View, attached: ReadonlySet<string>): InstanceRecord[] {
    const read = (ids: readonly number[]): InstanceRecord[] => ids.flatMap((id) => findInstanceById(view, id) ?? []);
    const isAttached = ({ project, name }: InstanceRecord): boolean => attached.has(instanceKey(project, name));
    const ids = withEgressAmong(view, this.runtime.activeIds());
    const listed = read(ids);
    if (listed.filter(isAttached).length === attached.size) return listed;
    return [...listed, ...read(this.runtime.runningIds().filter((id) => !ids.includes(id))).filter(isAttached)];
  }

  private isCurrent(instance: InstanceRecord): boolean {
    return this.store.readNow((view) => {
      const ports = listPortsOfInstance(view, instance.id);
      const isApplied = ({ device, rules }: NicSpec): boolean => {
        const nic = instance.expandedDevices[device];
        const address = ports.find((port) => port.device === device)?.ipv4 ?? rules?.egress?.address;
        return nic !== undefined && isDeepStrictEqual(rules?.egress, nicEgress(view, instance, nic, address));
      };
      return this.runtime.applied(instance.id)?.nics.every(isApplied) ?? false;
    });
  }

  private async reconcileOne(instance: InstanceRecord): Promise<void> {
    const { id, name, project } = instance;
    const refresh = async (): Promise<void> => (this.isCurrent(instance) ? undefined : this.live.refresh(id));
    try {
      if (!this.isCurrent(instance)) {
        const refreshed = this.runtime.exclusiveSoon(id, 'update', refresh, { leavesFiles: true });
        await within(LOCK_TIMEOUT_MS, refreshed);
        await untilLate(disksOf(instance), refreshed);
      }
      this.failures.clear(objectOf(instance));
      this.resolveWarning(id);
    } catch (error) {
      this.failures.note(objectOf(instance), error, { wanted: publicMessageOf(error), revision: this.changedAt });
      this.warned.add(id);
      this.warnings.report({ ...warningOf(id), message: notApplied(publicMessageOf(error)) });
      this.log.error({ err: error, instance: name, project }, 'could not apply the egress list of an instance');
    }
  }

  private resolveWarning(id: number): void {
    if (this.warned.delete(id)) this.warnings.resolve(warningOf(id));
  }
}

const notApplied = (cause: string): string => `The latest egress list is not in effect: ${cause}`;

const objectOf = ({ project, name }: InstanceRecord): AppliedObject => ({ type: 'instance', project, name });

const warningOf = (id: number) => ({ kind: 'changeNotApplied', entity: { type: 'instance', id } }) as const;
