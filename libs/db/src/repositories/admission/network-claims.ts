import { notFound } from '@incus/base/fault.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { View } from '../../store/store.js';
import { effectiveProject } from '../projects/projects.repository.js';

const NETWORK = `SELECT 1 FROM networks n JOIN projects p ON p.id = n.project_id WHERE n.name = ? AND p.name IN (?, 'default')`;

/**
 * The daemon validates NICs before the transaction, so their network may have been deleted or renamed since. A NIC that keeps its network
 * is not checked. @throws Fault `not-found`
 */
export function requireNetworks(view: View, project: string, before: DevicesMap | undefined, after: DevicesMap): void {
  for (const [name, { type, network }] of Object.entries(after)) {
    if (type !== 'nic' || !network || before?.[name]?.['network'] === network) continue;
    if (view.get(NETWORK, network, effectiveProject(view, project, 'networks')) === undefined)
      throw notFound(`Failed to load network ${quote(network)} for project ${quote(project)}: Network not found`);
  }
}
