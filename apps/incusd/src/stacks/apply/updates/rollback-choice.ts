/** Which data the automatic rollback of an update restores, and which services wait for its verdict (decision 134). */
import type { ApplyChange, ApplyObject, ApplyPlan } from '@incus/api/server/apply.js';
import { rollbackChoiceOf } from '@incus/api/server/stack-rollback-key.js';
import { ROUTES_KEY } from '@incus/api/ingress/route-config.js';
import type { Gate, KeptData } from '@incus/db/repositories/stacks/stacks.repository.js';
import { devicesOfType } from '../../../instances/core/device-selectors.js';
import { isMeantToRun } from '../../../instances/core/meant-to-run.js';
import { isWithin, overlap } from '../../../projects/stacks/host-mounts.js';
import type { Service } from '../../../projects/stacks/stack-services.js';
import { withDependencies, withDependents } from './dependencies.js';
import { isStoppedBy } from './stopped-services.js';
import { gateOf } from './gate-choice.js';

/** The volumes of a checkpoint by ID, and its host paths as their disks name them. */
type Data = KeptData;

interface Update {
  readonly plan: ApplyPlan;
  readonly objects: readonly ApplyObject[];
  readonly services: readonly Service[];
  /** What a service can write before or after the update. */
  readonly dataOf: (name: string) => Data;
}

export interface RollbackChoice {
  /** Undefined: the rollback stops all services and restores all data. */
  readonly keeps: KeptData | undefined;
  /** The names of the unchanged services that stay stopped until the changed ones work. */
  readonly waiting: readonly string[];
  /** The services through which clients could write restored data. Undefined if there is none. */
  readonly gate: Gate | undefined;
}

export const RESTORES_ALL: RollbackChoice = { keeps: undefined, waiting: [], gate: undefined };

/** These follow from the other services. */
const NO_VERSION = ['state', 'config.oci.dns.names', 'config.oci.dns.resolver'];

const starts = ({ restarts, steps }: ApplyChange): boolean => restarts || steps.some(({ type }) => type === 'start');

const runsNewVersion = (change: ApplyChange): boolean =>
  starts(change) &&
  (change.action === 'create' || change.fresh_root === true || change.differences.some(({ field }) => !NO_VERSION.includes(field)));

const joined = (all: readonly Data[]): Data => ({
  volumes: all.flatMap(({ volumes }) => volumes),
  sources: all.flatMap(({ sources }) => sources),
});

const hasSome = (data: Data, of: Data): boolean =>
  data.volumes.some((id) => of.volumes.includes(id)) || data.sources.some((path) => of.sources.some((other) => overlap(path, other)));

export function chooseRollback(update: Update): RollbackChoice {
  const { plan, objects, services, dataOf } = update;
  const wanted = objects.filter(({ kind }) => kind === 'instance');
  const graph = [...services.map(({ object }) => object), ...wanted];
  const names = [...new Set(graph.map(({ name }) => name))];
  const choiceOf = (name: string): string | undefined =>
    rollbackChoiceOf({
      ...services.find(({ object }) => object.name === name)?.instance.expandedConfig,
      ...wanted.find((one) => one.name === name)?.config,
    });
  const restoring = names.filter((name) => choiceOf(name) === 'restore');
  const keeping = names.filter((name) => choiceOf(name) === 'keep');
  const changes = plan.changes.filter(({ kind }) => kind === 'instance');
  const migrations = changes.filter(
    (change) => starts(change) && wanted.some(({ name, state }) => name === change.name && state === 'once'),
  );
  const exposed = [...namesOf(changes.filter(runsNewVersion)), ...withDependencies(graph, namesOf(migrations))];
  const guarded = joined(keeping.map(dataOf));
  const unguardedOf = (owners: readonly string[]): Data => {
    const { volumes, sources } = joined(owners.map(dataOf));
    return {
      volumes: volumes.filter((id) => !guarded.volumes.includes(id)),
      sources: sources.filter((path) => !guarded.sources.some((other) => overlap(path, other))),
    };
  };
  const restored = unguardedOf([...exposed, ...restoring]);
  const all = joined(names.map(dataOf));
  const keeps = {
    volumes: [...new Set(all.volumes)].filter((id) => !restored.volumes.includes(id)),
    sources: [...new Set(all.sources)].filter((path) => !restored.sources.some((other) => isWithin(path, other))),
  };
  const writers = names.filter((name) => hasSome(dataOf(name), restored));
  const gated = withDependents(graph, writers).filter((name) => !keeping.includes(name));
  return { keeps, waiting: waitingServices(update, graph, { writers, keeping }), gate: gateOf(gated, services, wanted) };
}

const namesOf = (changes: readonly ApplyChange[]): string[] => changes.map(({ name }) => name);

const takesRequests = ({ instance }: Service): boolean =>
  Boolean(instance.expandedConfig[ROUTES_KEY]) ||
  devicesOfType(instance.expandedDevices, 'proxy').some(([, { bind = 'host' }]) => bind === 'host');

/**
 * The services through which clients reach the writers of restored data, with those that depend on them.
 * One that a changed service needs cannot wait.
 */
function waitingServices(
  { plan, services }: Update,
  graph: readonly ApplyObject[],
  { writers, keeping }: Record<'writers' | 'keeping', readonly string[]>,
): string[] {
  const started = namesOf(plan.changes.filter((change) => change.kind === 'instance' && starts(change)));
  const running = services.filter(({ object, instance }) => object.state !== 'once' && isMeantToRun(instance));
  const candidates = running.filter(({ instance }) => !isStoppedBy(plan, instance) && !isDeletedBy(plan, instance.name));
  const ephemeral = running.filter(({ instance }) => instance.ephemeral).map(({ object }) => object.name);
  const needed = withDependencies(graph, [...started, ...keeping, ...ephemeral]);
  const inFront = withDependents(graph, writers);
  const entries = candidates.filter(takesRequests).map(({ object }) => object.name);
  const waiting = withDependents(
    graph,
    entries.filter((name) => inFront.includes(name) && !needed.includes(name)),
  );
  return candidates.map(({ object }) => object.name).filter((name) => waiting.includes(name));
}

const isDeletedBy = ({ changes }: ApplyPlan, name: string): boolean =>
  changes.some((change) => change.kind === 'instance' && change.action === 'delete' && change.name === name);
