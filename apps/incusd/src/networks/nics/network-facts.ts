import type { NetworkFacts } from '@incus/api/devices/device-context.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { networkTypeOf } from '@incus/db/repositories/networks/networks.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';

/** The network that a NIC names. Looks in the networks that the project uses, then in the default project, which has the bridges. */
export function networkFacts(view: View, project: string, name: string): NetworkFacts | undefined {
  const row = view.get<{ name: string; type: number; state: number; config: string }>(
    `SELECT n.name, n.type, n.state, (SELECT json_group_object(key, value) FROM networks_config WHERE network_id = n.id) AS config
     FROM networks n JOIN projects p ON p.id = n.project_id WHERE p.name IN (?, 'default') AND n.name = ?
     ORDER BY p.name = 'default' LIMIT 1`,
    effectiveProject(view, project, 'networks'),
    name,
  );
  if (row === undefined) return undefined;
  const status = ['Pending', 'Created', 'Errored'][row.state] ?? 'Unknown';
  return { name: row.name, type: networkTypeOf(row.type), status, config: JSON.parse(row.config) as ConfigMap };
}
