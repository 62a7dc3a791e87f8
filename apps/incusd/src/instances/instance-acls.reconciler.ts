import { createHash } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import { memoized } from '@incus/base/memoized.js';
import { listItems } from '@incus/api/go-text.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances.repository.js';
import { listFilteredInstances } from '@incus/db/repositories/nic-filters.repository.js';
import { listNetworkAcls } from '@incus/db/repositories/network-acls.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects.repository.js';
import type { Commit, Store, View } from '@incus/db/store/store.js';
import { wantsFilter } from '@incus/drivers/network/nic-filter.js';
import { type AppliedObject, type ApplyFailure, ApplyFailures } from '../member/apply-failures.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';
import { Log } from '../log.js';
import type { InstanceAcls } from '../networks/acls/instance-acls.port.js';
import { StoreOf } from '../store.port.js';
import { WarningsService } from '../warnings/warnings.service.js';
import { InstanceChangeService } from './instance-change.service.js';
import { InstanceRuntime } from './instance-runtime.js';
import { devicesOfType } from './instance-spec.js';

const RETRY_MS = 10_000;

/** The ACL rules that an instance should have, and the revision since which it should. */
interface WantedRules {
  readonly wanted: string;
  readonly revision: number;
}

/**
 * Applies the ACLs of the database to the NICs of running instances: after each change, and at the start of the
 * daemon. The start includes NICs without ACLs, because the firewall may have been emptied while the daemon was stopped.
 */
@Injectable()
export class InstanceAclsReconciler implements InstanceAcls {
  private unwatch: (() => void) | undefined;
  private last: { readonly revision: number; readonly done: Promise<ApplyFailure[]> } | undefined;
  private retry: NodeJS.Timeout | undefined;
  /** By instance id. */
  private wanted = new Map<number, WantedRules>();
  private readonly failures = new ApplyFailures();

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(InstanceChangeService) private readonly changes: InstanceChangeService,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Log private readonly log: Log,
  ) {}

  /** Call after the running instances are known. */
  start(): void {
    const concerns = ({ changes }: Commit): boolean => changes.some(({ table }) => table === 'networks_acls');
    this.unwatch = this.store.watch((commit) => void (concerns(commit) && this.reconcileInBackground()), {
      // Another database may have reached the same revision.
      onGap: () => this.reconcileAgain(),
    });
    this.reconcileInBackground();
  }

  stop(): void {
    this.unwatch?.();
    clearTimeout(this.retry);
  }

  /** Follows each state of the database once: the change of an ACL asks for it, and then the client that waits for the change. */
  reconcile(): Promise<ApplyFailure[]> {
    const { revision } = this.store;
    if (this.last?.revision !== revision) this.last = { revision, done: this.pass(revision) };
    return this.last.done;
  }

  private reconcileInBackground(): void {
    this.reconcile().catch((error: unknown) => this.log.error({ err: error }, 'could not apply ACLs to instances'));
  }

  private reconcileAgain(): void {
    this.last = undefined;
    this.reconcileInBackground();
  }

  private async pass(revision: number): Promise<ApplyFailure[]> {
    const concerned = this.store.readNow((view) => {
      const rulesOf = aclContents(view);
      return listFilteredInstances(view, this.thisMember.id)
        .filter((id) => this.runtime.isRunning(id))
        .flatMap((id) => findInstanceById(view, id) ?? [])
        .filter(isFiltered)
        .map((instance) => {
          const [wanted, before] = [rulesOf(instance), this.wanted.get(instance.id)];
          return { instance, rules: before?.wanted === wanted ? before : { wanted, revision } };
        });
    });
    const ended = [...this.wanted.keys()].filter((id) => !this.runtime.isRunning(id));
    for (const id of ended) this.warnings.resolve(warningOf(id));
    this.wanted = new Map(concerned.map(({ instance, rules }) => [instance.id, rules]));
    await Promise.all(concerned.map(({ instance, rules }) => this.reconcileOne(instance, rules)));
    this.failures.keepOnly(concerned.map(({ instance }) => objectOf(instance)));
    const failures = this.failures.all;
    clearTimeout(this.retry);
    if (failures.length > 0) this.retry = setTimeout(() => this.reconcileAgain(), RETRY_MS).unref();
    return failures;
  }

  /** After a failure the instance keeps its old rules until a retry succeeds. */
  private async reconcileOne(instance: InstanceRecord, rules: WantedRules): Promise<void> {
    const { id, name, project } = instance;
    try {
      await this.runtime.exclusiveSoon(id, 'update', async () => {
        const current = this.store.readNow((view) => findInstanceById(view, id));
        if (current !== undefined && this.runtime.isRunning(id)) await this.changes.followLive(current, current);
      });
      if (this.failures.clear(objectOf(instance))) this.warnings.resolve(warningOf(id));
    } catch (error) {
      // The next call tries again.
      this.last = undefined;
      this.failures.note(objectOf(instance), error, rules);
      this.warnings.report({ ...warningOf(id), message: `The NICs keep their old ACL rules: ${messageOf(error)}` });
      this.log.error({ err: error, instance: name, project }, 'could not apply ACLs to an instance');
    }
  }
}

const objectOf = ({ project, name }: InstanceRecord): AppliedObject => ({ type: 'instance', project, name });

const warningOf = (id: number) => ({ kind: 'changeNotApplied', entity: { type: 'instance', id } }) as const;

/** @returns A function that gives a text which changes with the ACLs on the NICs of an instance. */
function aclContents(view: View): (instance: InstanceRecord) => string {
  const digestsOf = memoized((project: string) => {
    const acls = listNetworkAcls(view, effectiveProject(view, project, 'networks'));
    return new Map(
      acls.map(({ name, ingress, egress }) => [
        name,
        createHash('sha256')
          .update(JSON.stringify([ingress, egress]))
          .digest('hex'),
      ]),
    );
  });
  return ({ project, expandedDevices }) =>
    devicesOfType(expandedDevices, 'nic')
      .flatMap(([, nic]) => listItems(nic['security.acls']))
      .map((name) => digestsOf(project).get(name))
      .join();
}

const isFiltered = (instance: InstanceRecord): boolean =>
  devicesOfType(instance.expandedDevices, 'nic').some(([, nic]) => wantsFilter(nic));
