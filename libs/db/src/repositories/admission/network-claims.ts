import { invalid, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import { needsNetworkGrant } from '@incus/api/projects/project-reach.js';
import { restrictedBy } from '@incus/api/projects/project-remedies.js';
import { isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import { isClosedStackNetwork } from '@incus/api/server/stack-networks.js';
import type { View } from '../../store/store.js';
import { findNetwork } from '../networks/networks.repository.js';
import { effectiveProject, effectiveProjectOf, findProject } from '../projects/projects.repository.js';

const NETWORK = `SELECT 1 FROM networks n JOIN projects p ON p.id = n.project_id WHERE n.name = ? AND p.name IN (?, 'default')`;

/**
 * The daemon validates NICs before the transaction, so their network may have been deleted or renamed since. A NIC that keeps its network
 * is not checked. @throws Fault `not-found`
 */
export function requireNetworks(view: View, project: string, before: DevicesMap | undefined, after: DevicesMap): void {
  for (const [name, { type, network }] of Object.entries(after)) {
    if (type !== 'nic' || !network || before?.[name]?.['network'] === network) continue;
    if (view.get(NETWORK, network, effectiveProject(view, project, 'networks')) === undefined)
      throw notFound(`Failed to load network ${quote(network)} for project ${quote(project)}: Network not found`, coded('missing network'));
  }
}

const MARK_OF_SHARED_NETWORK = `SELECT c.value FROM networks n JOIN projects p ON p.id = n.project_id JOIN networks_config c ON c.network_id = n.id
  WHERE n.name = ? AND p.name = 'default' AND c.key = ?`;

const networksOf = (devices: DevicesMap = {}): string[] =>
  Object.values(devices).flatMap(({ type, network, parent }) => (type === 'nic' ? network || parent || [] : []));

/** Judges only the networks that the object joins now. @throws Fault `invalid` */
export function refuseClosedNetworks(view: View, projectName: string, before: DevicesMap | undefined, after: DevicesMap): void {
  for (const name of networksOf(after).filter((one) => !networksOf(before).includes(one))) {
    const project = findProject(view, projectName);
    if (project === undefined || !isRestrictedProject(project.config)) return;
    const mark = view.get<{ value: string }>(MARK_OF_SHARED_NETWORK, name, APPLY_KEYS.set)?.value ?? '';
    if (isClosedStackNetwork({ name, config: { [APPLY_KEYS.set]: mark } }, project))
      throw invalid(
        `Network not allowed in project: ${quote(name)} belongs to a stack. An administrator can list it in restricted.networks.access, with all other networks of the project`,
      );
    requireNetworkGrant(view, projectName, name);
  }
}

/** Whether it is a network on which the host cannot keep the guests of a restricted project closed, and nobody has allowed that. */
export function lacksNetworkGrant(view: View, projectName: string, name: string): boolean {
  const project = findProject(view, projectName);
  if (project === undefined || !isRestrictedProject(project.config) || effectiveProjectOf(project, 'networks') !== 'default') return false;
  const network = findNetwork(view, '', 'default', name);
  return network !== undefined && needsNetworkGrant(project.config, network);
}

/** @throws Fault `invalid` */
export function requireNetworkGrant(view: View, project: string, name: string): void {
  if (!lacksNetworkGrant(view, project, name)) return;
  throw invalid(
    `Network not allowed in project: on ${quote(name)}, its guests would reach all that this network reaches. An administrator can list it in restricted.networks.access, with all other networks of the project`,
    restrictedBy(project, ['restricted.networks.access']),
  );
}
