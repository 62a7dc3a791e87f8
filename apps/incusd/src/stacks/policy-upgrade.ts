import { randomUUID } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { ownLabel, servicePlacement } from '@incus/api/instances/service-placement.js';
import { pinOf, STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import { keysOfFamily, POLICY_FAMILIES, type PolicyFamily } from '@incus/api/server/stack-policy.js';
import { quote } from '@incus/api/values/go-text.js';
import { type InstanceRecord, patchInstanceConfig } from '@incus/db/repositories/instances/instances.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { putWarning } from '@incus/db/repositories/server/warnings.repository.js';
import { unmarkUpgraded, upgradedStackIds } from '@incus/db/repositories/stacks/stack-policy.repository.js';
import { findStackById } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import { Injectable } from '@nestjs/common';
import { clock } from '../core/clock.js';
import { Log } from '../core/log.js';
import { Loop } from '../core/loop.js';
import { StoreOf } from '../core/store.port.js';
import { adopt, adoptableKeys, decidingServices } from '../projects/stacks/policy-adoption.js';
import { strongestPolicy, turnsOn } from '../projects/stacks/strongest-policy.js';
import { staysWithMember } from '../instances/core/stays-with-member.js';
import { keysText } from '../protection/setup/changes.js';

const STACKS_AT_ONCE = 20;
const RETRY_MS = 10_000;

/** Gives the stacks of earlier releases the policy of their services, once. The leader does it. */
@Injectable()
export class PolicyUpgrade {
  private readonly passes = new Loop(
    () => this.upgradeAll(),
    (err) => {
      this.log.warn({ err }, 'could not give the stacks the policy of their services; retrying');
      this.passes.after(RETRY_MS);
    },
  );

  constructor(
    @StoreOf private readonly store: Store,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    void this.passes.now();
  }

  stop(): Promise<void> {
    return this.passes.stop();
  }

  private async upgradeAll(): Promise<void> {
    while (!this.passes.isStopped) {
      const ids = this.store.readNow((view) => upgradedStackIds(view, STACKS_AT_ONCE));
      if (ids.length === 0) return;
      if (this.store.log.status().role !== 'leader') return this.passes.after(RETRY_MS);
      const at = clock.timestamp();
      const stacks = ids.map((id) => ({ id, seen: { at, uuid: randomUUID() } }));
      await this.store.transaction(async (tx) => {
        for (const { id, seen } of stacks) if (unmarkUpgraded(tx, id)) upgrade(tx, id, seen);
      });
    }
  }
}

function upgrade(tx: Tx, stackId: number, seen: { readonly at: string; readonly uuid: string }): void {
  const stack = findStackById(tx, stackId);
  const services = decidingServices(tx, stackId);
  const [first] = services;
  if (stack === undefined || first === undefined) return;
  if (services.some(({ nodeId }) => nodeId !== first.nodeId)) keepSpread(tx, services);
  const chosen = POLICY_FAMILIES.flatMap((family) => {
    const policy = mayAdopt(family, services) ? strongestPolicy(family, services.map(adoptableKeys)) : {};
    adopt(tx, stackId, family, policy);
    return Object.keys(policy).length > 0 && disagree(family, services) ? [keysText(policy)] : [];
  });
  if (chosen.length === 0) return;
  const name = quote(stack.name.slice(STACK_SET_PREFIX.length));
  const message = `The services of stack ${name} were protected differently. The stack now has the stronger values, for each service without its own: ${chosen.join(' ')}. Change them with "incus stack set"`;
  const entity = { type: 'instance', id: first.id } as const;
  putWarning(
    tx,
    { kind: 'stackPolicyMerged', nodeId: first.nodeId, projectId: getProject(tx, stack.project).id, entity },
    { ...seen, message },
  );
}

/** Its owner has spread it, which the label that services now derive would forbid. */
function keepSpread(tx: Tx, services: readonly InstanceRecord[]): void {
  for (const { id, project, name, expandedConfig } of services)
    if (servicePlacement(project, name, expandedConfig) !== undefined) patchInstanceConfig(tx, id, ownLabel(id));
}

/** A replicated service that could not start on the other member would keep the whole stack from failing over. */
const mayAdopt = (family: PolicyFamily, services: readonly InstanceRecord[]): boolean =>
  family === 'backups' ||
  services.every((one) => turnsOn(family, one.expandedConfig) || (pinOf(one.expandedDevices) === undefined && !staysWithMember(one)));

/** A service without a schedule is in the backup of the others. */
function disagree(family: PolicyFamily, services: readonly InstanceRecord[]): boolean {
  const configs = services.map(({ expandedConfig }) => expandedConfig).filter((one) => family === 'replication' || turnsOn(family, one));
  const policies = configs.map((config) => keysOfFamily(config, family));
  return policies.some((policy) => !isDeepStrictEqual(policy, policies[0]));
}
