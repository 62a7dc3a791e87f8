/**
 * The `placement.*` rules against the database. The transactions that give an instance a member call the checks here, so requests through
 * different members cannot break a required rule together. Planners call them earlier, to refuse before data is copied.
 */
import { marksWithLabel, SERVICE_PLACEMENT_KEYS, servicePlacement } from '@incus/api/instances/service-placement.js';
import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { isRecovering } from '@incus/db/repositories/backups/backup-recovery.repository.js';
import { instancesWithKey, instancesWithPrefix, type InstanceWithKeys } from '@incus/db/repositories/instances/instances-by-key.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { listNodes } from '@incus/db/repositories/cluster/nodes.repository.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import { sharedFact, sharesFacts } from '@incus/db/store/shared-facts.js';
import type { View } from '@incus/db/store/store.js';
import { type Labelled, labelledOf, Layout } from '@incus/scheduler/layout.js';

export const PLACEMENT_KEYS = ['placement.label', 'placement.policy', 'placement.scope', 'placement.enforcement'] as const;

type Configured = Pick<InstanceRecord, 'project' | 'name' | 'expandedConfig'>;

const allNodes = sharedFact(listNodes);
const allLabelled = sharedFact((view: View) => [...instancesWithKey(view, PLACEMENT_KEYS), ...servicesOf(view, '')]);

/** Those that have the label of their stack. @param prefix Of their marks. */
const servicesOf = (view: View, prefix: string): InstanceWithKeys[] =>
  instancesWithPrefix(view, [...SERVICE_PLACEMENT_KEYS, 'placement.label'], prefix).flatMap((instance) => {
    const config = servicePlacement(instance.project, instance.name, instance.config);
    return config === undefined ? [] : [{ ...instance, config }];
  });

/** By project and label. */
const byLabel = sharedFact((view: View): ReadonlyMap<string, readonly InstanceWithKeys[]> => {
  const found = new Map<string, InstanceWithKeys[]>();
  for (const instance of allLabelled(view)) {
    const key = `${instance.project}/${instance.config['placement.label']}`;
    const others = found.get(key) ?? [];
    others.push(instance);
    found.set(key, others);
  }
  return found;
});

function withLabel(view: View, { project, rule }: Labelled): readonly InstanceWithKeys[] {
  if (sharesFacts(view)) return byLabel(view).get(`${project}/${rule.label}`) ?? [];
  const labelled = instancesWithKey(view, PLACEMENT_KEYS, { project, value: rule.label });
  return [...labelled, ...servicesOf(view, marksWithLabel(project, rule.label))];
}

/** Empty on a server that is not clustered: rules have no effect there. @param only Limits it to the label of this instance. */
export function layoutOf(view: View, only?: Labelled): Layout {
  const nodes = allNodes(view);
  if (nodes.every(({ identity }) => identity === undefined)) return new Layout();
  const found = only === undefined ? allLabelled(view) : withLabel(view, only);
  return new Layout(
    new Map(nodes.map(({ name, failureDomain }) => [name, failureDomain])),
    found.flatMap(({ project, name, location, config }) => {
      const labelled = labelledOf(project, name, config);
      return labelled === undefined ? [] : [{ ...labelled, member: location }];
    }),
  );
}

/** As much of the layout as one instance depends on. It reads nothing for an instance without a label. */
export const layoutFor = (view: View, instance: Labelled | undefined): Layout =>
  instance === undefined ? new Layout() : layoutOf(view, instance);

/** After the loss of all servers there may be too few members, and the data comes first. @throws Fault `invalid` */
export function requireNewPlacement(view: View, { project, name, expandedConfig }: Configured, nodeId: number): void {
  const instance = labelledOf(project, name, expandedConfig);
  if (instance !== undefined && !isRecovering(view)) requireAllowed(view, instance, layoutOf(view, instance), nodeId);
}

interface Move {
  readonly before: Configured & Pick<InstanceRecord, 'nodeId'>;
  readonly after: Configured;
  /** The scheduler has planned for all instances that must stay together, and they move one by one. */
  readonly isScheduled: boolean;
}

/** @throws Fault `invalid` */
export function requireMovePlacement(view: View, { before, after, isScheduled }: Move, nodeId: number): void {
  if (before.project === after.project && before.nodeId === nodeId) return;
  const instance = movedLabelled(before, after);
  if (instance === undefined) return;
  const layout = layoutOf(view, instance);
  if (isScheduled) layout.markLeaving();
  requireAllowed(view, instance, layout, nodeId);
}

/** Within its project, the layout knows an instance by its name before the move. */
export const movedLabelled = (before: Configured, after: Configured): Labelled | undefined =>
  labelledOf(after.project, before.project === after.project ? before.name : after.name, after.expandedConfig);

function requireAllowed(view: View, instance: Labelled, layout: Layout, nodeId: number): void {
  const nodes = listNodes(view);
  const member = nodes.find(({ id }) => id === nodeId)?.name ?? '';
  const { refusal } = layout.judge(instance, member);
  if (refusal === undefined) return;
  const allowed = nodes
    .filter((node) => node.state === 'created' && !isWitness(node) && layout.judge(instance, node.name).refusal === undefined)
    .map(({ name }) => name);
  const remedy = allowed.length === 0 ? 'No member keeps the rule' : `The rule allows ${allowed.join(', ')}`;
  throw invalid(
    `Instance ${quote(instance.name)} cannot be placed on member ${quote(member)}, which ${refusal}. ${remedy}. To override it, set placement.enforcement=preferred for the instances of the label`,
  );
}
