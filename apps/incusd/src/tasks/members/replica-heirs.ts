/** The replicas that a retiring member holds, and those of its instances. Each has a new place before the old one is given up. */
import { replicationEntries } from '@incus/api/instances/replication-config.js';
import { REPLICATION_MEMBERS } from '@incus/api/instances/replication.js';
import { allowedGroups, replicationRefusal } from '@incus/api/projects/project-restrictions.js';
import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import { quote } from '@incus/api/values/go-text.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { effectiveProject, getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { nameSuccessor, rowsNaming } from '@incus/db/repositories/replication/replica-successor.js';
import { completeCopies, planReplication, replicatedIds } from '@incus/db/repositories/replication/replication-plans.js';
import type { Store, View } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { link } from '../../core/access/caller.js';
import { type SlicedRead, slicesOf } from '../../core/sliced-read.js';
import { stackNameOf } from '../../projects/stacks/stack-services.js';
import { updateReplicas } from '../core/replica-waits.js';
import { fewOf, shown, type Task, type TaskStep } from '../core/task.js';
import type { Retirement } from './retirement.js';

/** Rows in one transaction. */
const BATCH = 200;

interface Concerned {
  readonly instance: InstanceRecord;
  /** Without the retiring member, so many servers have the instance or a replica of it. */
  readonly holders: number;
  /** The server to add, if that would be only one. */
  readonly heir: NodeRecord | undefined;
  /** It is elsewhere, and has a complete replica on a third server. */
  readonly isSafe: boolean;
  /** It has several replicas, and nobody takes the place of the retiring member. */
  readonly isThinned: boolean;
}

function concernOf(view: View, { node, heirs }: Retirement, instance: InstanceRecord): Concerned[] {
  const plan = planReplication(view, instance, isSharedPool);
  if (plan.targets.length === 0 || (instance.nodeId !== node.id && !plan.targets.some(({ id }) => id === node.id))) return [];
  const { config } = getProject(view, instance.project);
  const entries = replicationEntries(instance.expandedConfig);
  const allowed = heirs.filter(({ groups }) => allowedGroups(config)?.some((group) => groups.includes(group)) ?? true);
  const listed = allowed.filter(({ name, groups }) => entries.includes(name) || groups.some((group) => entries.includes(`@${group}`)));
  const holders = new Set([instance.nodeId, ...[...plan.targets, ...listed].map(({ id }) => id)].filter((id) => id !== node.id));
  const free = allowed.find(({ id, name }) => !holders.has(id) && replicationRefusal(config, name) === undefined);
  const isSafe = instance.nodeId !== node.id && completeCopies(plan).some(({ nodeId }) => nodeId !== node.id);
  const isThinned = holders.size >= 2 && holders.size <= plan.targets.length && (!entries.includes(node.name) || holders.has(heirs[0].id));
  return [{ instance, holders: holders.size, heir: holders.size < 2 ? free : undefined, isSafe, isThinned }];
}

/** The object that gives an instance its `replication.members`. */
function sourceOf(view: View, instance: InstanceRecord): { readonly title: string; readonly url: string } {
  const { project, name, config, stackConfig, profileContents } = instance;
  const stack = stackNameOf(view, instance)?.slice(STACK_SET_PREFIX.length);
  const profile = profileContents.findLast((one) => one.config[REPLICATION_MEMBERS])?.name;
  if (config[REPLICATION_MEMBERS] === undefined && stack !== undefined && stackConfig[REPLICATION_MEMBERS])
    return { title: `stack ${shown({ project, name: stack })}`, url: link(project, 'x-stacks', stack) };
  if (config[REPLICATION_MEMBERS] !== undefined || profile === undefined)
    return { title: `instance ${shown(instance)}`, url: link(project, 'instances', name) };
  const home = effectiveProject(view, project, 'profiles');
  return { title: `profile ${shown({ project: home, name: profile })}`, url: link(home, 'profiles', profile) };
}

function additionSteps(view: View, concerned: readonly Concerned[]): TaskStep[] {
  const steps = new Map<string, TaskStep>();
  for (const { instance, heir } of concerned) {
    if (heir === undefined) continue;
    const { title, url } = sourceOf(view, instance);
    const config = { [REPLICATION_MEMBERS]: [...replicationEntries(instance.expandedConfig), heir.name].join(',') };
    // Where a profile's users need different heirs, the next round adds the others.
    if (!steps.has(url))
      steps.set(url, {
        lines: [`Replicate ${title} to member ${quote(heir.name)} too`],
        make: (run) => run.steps.send('PATCH', url, { body: { config } }),
      });
  }
  return [...steps.values()];
}

/** @returns What comes before the moves of the instances, and what comes after them. */
export async function planReplicas(
  store: Store,
  read: SlicedRead,
  retirement: Retirement,
): Promise<Record<'before' | 'after', Partial<Task>>> {
  const { node, heirs } = retirement;
  const concerned = await read.collect(read.now(replicatedIds), (view, ids) =>
    ids.flatMap((id) => findInstanceById(view, id) ?? []).flatMap((instance) => concernOf(view, retirement, instance)),
  );
  const isBare = ({ holders, heir }: Concerned): boolean => holders < 2 && heir === undefined;
  const bare = concerned.filter(isBare).map(({ instance }) => shown(instance));
  const thinned = concerned.filter(({ isThinned }) => isThinned).map(({ instance }) => shown(instance));
  const awaited = concerned.filter((one) => !one.isSafe && !isBare(one)).map(({ instance }) => instance);
  const wait: TaskStep = {
    lines: [`Wait for the new replicas of ${fewOf(awaited.map(shown))}`],
    make: (run) => updateReplicas(store, run, awaited),
  };
  const rename: TaskStep = {
    lines: [`Name ${quote(heirs[0].name)} instead of ${quote(node.name)} in ${REPLICATION_MEMBERS}`],
    async make() {
      const rows = await store.read((view) => rowsNaming(view, node.name));
      for (const batch of slicesOf(rows, BATCH)) await store.transaction(async (tx) => nameSuccessor(tx, batch, node.name, heirs[0].name));
    },
  };
  const isNamed = read.now((view) => rowsNaming(view, node.name)).length > 0;
  return {
    before: {
      steps: read.now((view) => additionSteps(view, concerned)),
      notes:
        bare.length === 0
          ? []
          : [`No server is left for a replica of ${fewOf(bare)}, which will not fail over. Add a server first to keep that`],
    },
    after: {
      steps: [...(awaited.length > 0 ? [wait] : []), ...(isNamed ? [rename] : [])],
      notes:
        thinned.length === 0
          ? []
          : [`There will be one replica less of ${fewOf(thinned)}. To keep the number, extend ${REPLICATION_MEMBERS}`],
    },
  };
}
