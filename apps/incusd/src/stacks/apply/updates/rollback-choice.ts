/** Which data the automatic rollback of an update restores, and which services wait for its verdict (decision 134). */
import type { ApplyChange, ApplyObject, ApplyPlan } from '@incus/api/server/apply.js';
import { rollbackChoiceOf } from '@incus/api/server/stack-rollback-key.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Gate, KeptData } from '@incus/db/repositories/stacks/stacks.repository.js';
import { isMeantToRun } from '../../../instances/core/meant-to-run.js';
import { hasDataOnRoot } from '../../../instances/oci/image-volumes.js';
import { gateObstacle, type NetworkKind } from '../../../instances/ports/gate-obstacles.js';
import { isWithin, overlap } from '../../../projects/stacks/host-mounts.js';
import type { Service } from '../../../projects/stacks/stack-services.js';
import { withDependencies, withDependents } from './dependencies.js';
import { needsOwnRoute, serviceGraph, type ServiceNode } from './service-graph.js';
import { isStoppedBy, mustStayUp } from './stopped-services.js';

/** The volumes of a checkpoint by ID, and its host paths as their disks name them. */
type Data = KeptData;

interface Update {
  readonly plan: ApplyPlan;
  readonly objects: readonly ApplyObject[];
  readonly services: readonly Service[];
  /** What a service can write before or after the update. */
  readonly dataOf: (name: string) => Data;
  readonly networkOf: (nic: ConfigMap) => NetworkKind | undefined;
}

export interface RollbackChoice {
  /** Undefined: the rollback stops all services and restores all data. */
  readonly keeps: KeptData | undefined;
  /** The names of the unchanged services that stay stopped until the changed ones work. */
  readonly waiting: readonly string[];
  /** Those that the changed ones need. They restart behind the gate, which saves their memory and ends their connections. */
  readonly restarting: readonly string[];
  /** The services that take requests only from each other. Undefined if the rollback restores no data. */
  readonly gate: Gate | undefined;
  /** Why the rollback keeps data that the update can change. */
  readonly gateObstacle?: string;
}

export const RESTORES_ALL: RollbackChoice = { keeps: undefined, waiting: [], restarting: [], gate: undefined };

/** The services that go back to the checkpoint together. */
interface Group {
  readonly members: readonly string[];
  readonly restored: Data;
  /** The members that write restored data, by themselves or through others. */
  readonly writers: readonly string[];
}

/** These follow from the other services. */
const NO_VERSION = ['state', 'config.oci.dns.names', 'config.oci.dns.resolver'];

const starts = ({ restarts, steps }: ApplyChange): boolean => restarts || steps.some(({ type }) => type === 'start');

const runsNewVersion = (change: ApplyChange): boolean =>
  starts(change) &&
  (change.action === 'create' || change.fresh_root === true || change.differences.some(({ field }) => !NO_VERSION.includes(field)));

const namesOf = (all: readonly { readonly name: string }[]): string[] => all.map(({ name }) => name);

export const startedBy = (changes: readonly ApplyChange[]): string[] =>
  namesOf(changes.filter((change) => change.kind === 'instance' && starts(change)));

const joined = (all: readonly Data[]): Data => ({
  volumes: [...new Set(all.flatMap(({ volumes }) => volumes))],
  sources: [...new Set(all.flatMap(({ sources }) => sources))],
});

const hasSome = (data: Data, of: Data): boolean =>
  data.volumes.some((id) => of.volumes.includes(id)) || data.sources.some((path) => of.sources.some((other) => overlap(path, other)));

export function chooseRollback(update: Update): RollbackChoice {
  const { plan, objects, services, dataOf, networkOf } = update;
  const graph = serviceGraph(
    services,
    objects.filter(({ kind }) => kind === 'instance'),
  );
  const started = startedBy(plan.changes);
  const unchanged = services.filter(({ instance }) => !isStoppedBy(plan, instance) && !started.includes(instance.name));
  const stayingUp = unchanged.filter(({ instance }) => mustStayUp(instance, objects)).map(({ object }) => object.name);
  const keeping = [...namesOf(graph.filter(({ config }) => rollbackChoiceOf(config) === 'keep')), ...stayingUp];
  const { members, restored, writers } = groupOf(update, graph, keeping);
  const all = joined(namesOf(graph).map(dataOf));
  const keepsAll = { ...RESTORES_ALL, keeps: all };
  if (writers.length === 0) return keepsAll;
  const open = namesOf(graph.filter((node) => keeping.includes(node.name) || needsOwnRoute(graph, node)));
  const closed = withDependencies(graph, [...members, ...started]).filter((name) => writers.includes(name) || !open.includes(name));
  const obstacleOf = (node: ServiceNode): string | undefined => {
    if (stayingUp.includes(node.name)) return 'may not restart, so its connections stay open';
    if (needsOwnRoute(graph, node)) return 'has a route that a health check or a dependent service names';
    return gateObstacle({ ...node, networkOf, closed });
  };
  for (const node of graph.filter(({ name }) => writers.includes(name))) {
    const obstacle = obstacleOf(node);
    if (obstacle !== undefined) return { ...keepsAll, gateObstacle: `${node.name} ${obstacle}` };
  }
  const running = unchanged.filter(({ object, instance }) => object.state !== 'once' && isMeantToRun(instance));
  const stopping = running.map(({ object }) => object.name).filter((name) => writers.includes(name));
  const needed = withDependencies(graph, started);
  return {
    keeps: {
      volumes: all.volumes.filter((id) => !restored.volumes.includes(id)),
      sources: all.sources.filter((path) => !restored.sources.some((other) => isWithin(path, other))),
    },
    waiting: stopping.filter((name) => !needed.includes(name)),
    restarting: stopping.filter((name) => needed.includes(name)),
    gate: { names: closed, withOpenRoutes: [] },
  };
}

/**
 * A new version can migrate all that it depends on. A client of that data moves work between it and its other dependencies, such as a
 * queue, so those go back too.
 * @param keeping Their data stays, and they join only if a member depends on them.
 */
function groupOf({ plan, objects, services, dataOf }: Update, graph: readonly ServiceNode[], keeping: readonly string[]): Group {
  const changes = plan.changes.filter(({ kind }) => kind === 'instance');
  const changed = namesOf(changes.filter(runsNewVersion));
  const jobs = startedBy(changes).filter((name) => objects.some((one) => one.name === name && one.state === 'once'));
  const restoring = namesOf(graph.filter(({ config }) => rollbackChoiceOf(config) === 'restore'));
  const withRoots = services
    .filter(({ object, instance }) => changed.includes(object.name) && !keeping.includes(object.name) && hasDataOnRoot(instance))
    .map(({ object }) => object.name);
  const guarded = joined(keeping.map(dataOf));
  const joining = graph.filter(({ name }) => !keeping.includes(name));
  let members = withDependencies(graph, [...changed, ...jobs, ...restoring]);
  for (;;) {
    const { volumes, sources } = joined(members.map(dataOf));
    const restored = {
      volumes: volumes.filter((id) => !guarded.volumes.includes(id)),
      sources: sources.filter((path) => !guarded.sources.some((other) => overlap(path, other))),
    };
    const direct = [...namesOf(graph).filter((name) => hasSome(dataOf(name), restored)), ...withRoots];
    const writers = withDependents(graph, direct).filter((name) => members.includes(name));
    const grown = withDependencies(graph, [...members, ...withDependents(joining, [...direct, ...writers])]);
    if (grown.length === members.length) return { members, restored, writers };
    members = grown;
  }
}
