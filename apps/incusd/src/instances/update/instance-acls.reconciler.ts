import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import { within } from '@incus/base/within.js';
import { listItems } from '@incus/api/values/go-text.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { anyNetworkHasAcls, listFilteredInstances } from '@incus/db/repositories/networks/nic-filters.repository.js';
import { findNetworkAcl } from '@incus/db/repositories/networks/network-acls.repository.js';
import { isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import { effectiveProject, listProjects } from '@incus/db/repositories/projects/projects.repository.js';
import type { Commit, Store } from '@incus/db/store/store.js';
import { SERVER_KEYS } from '@incus/drivers/network/config/bridge-settings.js';
import { wantsFilter } from '@incus/drivers/network/firewall/nic-filter.js';
import { Loop } from '../../core/loop.js';
import { type AppliedObject, type ApplyFailure, ApplyFailures } from '../../core/member/apply-failures.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { Log } from '../../core/log.js';
import type { AclEnforcer } from '../../networks/acls/acl-enforcer.js';
import { isRelay } from '../../networks/nics/relay-acls.js';
import { devicesOfType } from '../core/device-selectors.js';
import { LiveUpdate } from './live-update.service.js';
import { StoreOf } from '../../core/store.port.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { disksOf, untilLate } from '../../core/stalls.js';
import { LOCK_TIMEOUT_MS } from '../../core/changes/lock-wait.js';

const RETRY_MS = 10_000;
const NETWORK_KEYS = /^(security\.acls|tunnel\.|ipv4\.dhcp\.gateway)/;
const PROJECT_KEYS = /^restricted($|\.networks\.|\.devices\.nic)/;

/**
 * Applies ACLs and the restrictions of projects to the NICs of running instances: after each change, and at the start of the
 * daemon. The start includes NICs without ACLs, because the firewall may have been emptied while the daemon was stopped.
 */
@Injectable()
export class InstanceAclsReconciler implements AclEnforcer {
  private unwatch: (() => void) | undefined;
  private last: { readonly revision: number; readonly done: Promise<ApplyFailure[]> } | undefined;
  private readonly retries = new Loop(
    () => this.reconcileAgain(),
    (err) => this.log.error({ err }, 'could not apply ACLs to instances'),
  );
  /** The revision of the last change of each ACL that changed since the start, by its id. */
  private readonly changedAt = new Map<number, number>();
  /** Any ACL may have changed at this revision: this member skipped commits. */
  private gapAt = 0;
  /** Ids of the instances that have a warning. */
  private readonly warned = new Set<number>();
  private readonly failures = new ApplyFailures();

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(LiveUpdate) private readonly live: LiveUpdate,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Log private readonly log: Log,
  ) {}

  /** Call after the running instances are known. */
  start(): void {
    this.unwatch = this.store.watch((commit) => this.hear(commit), {
      onGap: () => {
        // Another database may have reached the same revision, with other ids.
        this.changedAt.clear();
        this.gapAt = this.store.revision;
        void this.retries.now();
      },
    });
    this.reconcileInBackground();
  }

  stop(): void {
    this.unwatch?.();
    void this.retries.stop();
  }

  /** Runs once for each database revision, although both the commit and the waiting client ask for it. */
  reconcile(): Promise<ApplyFailure[]> {
    const { revision } = this.store;
    if (this.last?.revision !== revision) this.last = { revision, done: this.pass() };
    return this.last.done;
  }

  /** What is not applied now. */
  get failed(): ApplyFailure[] {
    return this.failures.all;
  }

  private hear({ revision, changes }: Commit): void {
    const ofAcls = changes.filter(({ table }) => table === 'networks_acls');
    for (const { before, after } of ofAcls) {
      if (after === undefined) this.changedAt.delete(Number(before?.['id']));
      else this.changedAt.set(Number(after['id']), revision);
    }
    if (ofAcls.length > 0 || changesRules(changes)) return this.reconcileInBackground();
    // A NIC that is hot-plugged into a mesh network gets its addresses only with the commit.
    const addressed = new Set(changes.flatMap(({ table, after }) => (table === 'mesh_ports' ? Number(after?.['instance_id']) : [])));
    for (const id of addressed)
      if (this.runtime.isActive(id))
        this.followAddresses(id).catch((err: unknown) => this.log.error({ err }, 'could not apply ACLs to an instance'));
  }

  private async followAddresses(id: number): Promise<void> {
    for (const instance of this.concerned(id)) await this.reconcileOne(instance);
    if (this.warned.has(id)) this.retries.after(RETRY_MS);
  }

  /** @param only The ID of the one instance to look at. */
  private concerned(only?: number): InstanceRecord[] {
    const active = only === undefined ? this.runtime.activeIds() : [only];
    return this.store.readNow((view) => {
      const filtered = new Set(listFilteredInstances(view, this.thisMember.id, only));
      const restricted = new Set(listProjects(view).flatMap(({ name, config }) => (isRestrictedProject(config) ? name : [])));
      const hasNetworkAcls = anyNetworkHasAcls(view);
      const hasRules = (id: number): boolean => this.runtime.applied(id)?.nics.some(({ rules }) => rules !== undefined) === true;
      const isConcerned = (instance: InstanceRecord): boolean =>
        (filtered.has(instance.id) && isFiltered(instance)) ||
        (restricted.has(instance.project) && devicesOfType(instance.expandedDevices, 'nic').length > 0) ||
        (hasNetworkAcls && Object.values(instance.expandedDevices).some(isRelay)) ||
        hasRules(instance.id);
      const candidates = restricted.size > 0 || hasNetworkAcls ? active : active.filter((id) => filtered.has(id) || hasRules(id));
      return candidates
        .flatMap((id) => findInstanceById(view, id) ?? [])
        .filter((instance) => instance.nodeId === this.thisMember.id && isConcerned(instance));
    });
  }

  private reconcileInBackground(): void {
    this.reconcile().catch((error: unknown) => this.log.error({ err: error }, 'could not apply ACLs to instances'));
  }

  private reconcileAgain(): Promise<unknown> {
    this.last = undefined;
    return this.reconcile();
  }

  /** Includes instances that are starting: they have read their rules already, and get the new ones when the start is over. */
  private async pass(): Promise<ApplyFailure[]> {
    const concerned = this.concerned();
    const ids = new Set(concerned.map(({ id }) => id));
    for (const id of this.warned) if (!ids.has(id)) this.resolveWarning(id);
    await Promise.all(concerned.map((instance) => this.reconcileOne(instance)));
    this.failures.keepOnly(concerned.map(objectOf));
    const failures = this.failures.all;
    this.retries.cancel();
    if (failures.length > 0) this.retries.after(RETRY_MS);
    return failures;
  }

  /** After a failure the instance keeps its old rules until a retry succeeds. */
  private async reconcileOne(instance: InstanceRecord): Promise<void> {
    const { id, name, project } = instance;
    try {
      const refreshed = this.runtime.exclusiveSoon(id, 'update', () => this.live.refresh(id), { leavesFiles: true });
      // The rules may need no disk, so they get their time even if one is silent.
      await within(LOCK_TIMEOUT_MS, refreshed);
      await untilLate(disksOf(instance), refreshed);
      this.failures.clear(objectOf(instance));
      this.resolveWarning(id);
    } catch (error) {
      // The next call tries again.
      this.last = undefined;
      const revision = this.lastAclChange(instance);
      this.failures.note(objectOf(instance), error, { wanted: String(revision), revision });
      this.warned.add(id);
      this.warnings.report({ ...warningOf(id), message: `The NICs keep their old ACL rules: ${messageOf(error)}` });
      this.log.error({ err: error, instance: name, project }, 'could not apply ACLs to an instance');
    }
  }

  private resolveWarning(id: number): void {
    if (this.warned.delete(id)) this.warnings.resolve(warningOf(id));
  }

  /** The revision at which an ACL on the NICs of the instance last changed. */
  private lastAclChange({ project, expandedDevices }: InstanceRecord): number {
    const names = devicesOfType(expandedDevices, 'nic').flatMap(([, nic]) => listItems(nic['security.acls']));
    const acls = this.store.readNow((view) =>
      names.flatMap((name) => findNetworkAcl(view, effectiveProject(view, project, 'networks'), name) ?? []),
    );
    return Math.max(this.gapAt, ...acls.map(({ id }) => this.changedAt.get(id) ?? 0));
  }
}

/** Whether the rules of running NICs are made from these rows, apart from ACLs. Those of relays have the addresses of address sets. */
function changesRules(changes: Commit['changes']): boolean {
  // No NIC runs in a network or a project that is created or deleted.
  const unused = (owners: string): ReadonlySet<unknown> =>
    new Set(changes.flatMap(({ table, before, after }) => (table === owners && !(before && after) ? (after ?? before)?.['id'] : [])));
  const [networks, projects] = [unused('networks'), unused('projects')];
  return changes.some(({ table, before, after }) => {
    const row = after ?? before ?? {};
    const key = String(row['key']);
    if (table === 'networks_config') return !networks.has(row['network_id']) && (SERVER_KEYS.has(key) || NETWORK_KEYS.test(key));
    if (table === 'projects_config') return !projects.has(row['project_id']) && PROJECT_KEYS.test(key);
    return table === 'networks_address_sets';
  });
}

const objectOf = ({ project, name }: InstanceRecord): AppliedObject => ({ type: 'instance', project, name });

const warningOf = (id: number) => ({ kind: 'changeNotApplied', entity: { type: 'instance', id } }) as const;

const isFiltered = (instance: InstanceRecord): boolean =>
  devicesOfType(instance.expandedDevices, 'nic').some(([, nic]) => wantsFilter(nic));
