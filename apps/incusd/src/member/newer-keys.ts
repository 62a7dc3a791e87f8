import { invalid } from '@incus/base/fault.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { isCpuTopology } from '@incus/api/values/cpu-topology.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Server } from '@incus/api/server/server.js';
import type { Peers } from './peers.js';

interface Configured {
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
}

/** Finds the uses of one setting, and names each for an error message. */
type Uses = (object: Configured) => readonly string[];

const key =
  (name: string): Uses =>
  ({ config }) =>
    config[name] ? [name] : [];

const keysBelow =
  (prefix: string): Uses =>
  ({ config }) =>
    Object.keys(config).filter((name) => name.startsWith(prefix));

/** An empty value counts: a released version refuses the name of the option. */
const deviceOption =
  (type: string, option: string): Uses =>
  ({ devices }) =>
    Object.entries(devices).flatMap(([name, device]) =>
      device['type'] === type && device[option] !== undefined ? [`${option} of ${type} ${quote(name)}`] : [],
    );

const cpuTopology: Uses = ({ config }) => (isCpuTopology(config['limits.cpu']) ? ['a CPU topology in limits.cpu'] : []);

/** Settings that a released version would ignore or refuse, each with an API extension of the versions that enforce it. */
const NEWER_SETTINGS: readonly (readonly [uses: Uses, extension: string])[] = [
  [key('authorization.scriptlet'), 'authorization_scriptlet'],
  [key('restricted.images.servers'), 'projects_restricted_image_servers'],
  [key('restricted.storage-pools.access'), 'projects_restricted_storage_pool_access'],
  [key('restricted.virtual-machines.nesting'), 'projects_restricted_virtual_machines_nesting'],
  [deviceOption('disk', 'attached'), 'disk_attached'],
  [deviceOption('usb', 'attached'), 'usb_attached'],
  [deviceOption('disk', 'wwn'), 'disk_wwn'],
  [cpuTopology, 'instance_limits_cpu_topology'],
  // This key has no extension of its own. It came with the same version as the topology.
  [key('raw.apparmor'), 'instance_limits_cpu_topology'],
  [keysBelow('instances.vm.cpu.'), 'clustering_groups_vm_cpu_definition'],
];

const ANSWER_MS = 5000;

/**
 * Such a setting can be made for the first time only when every member of the cluster enforces it. Other changes ask no member.
 * @param before The configuration of the server, a project, a cluster group, a profile or an instance, as is `after`.
 * @throws Fault `invalid` that names a member
 */
export async function requireKnownToMembers(
  peers: Pick<Peers, 'others' | 'askAll'>,
  before: ConfigMap,
  after: ConfigMap,
  devices: { readonly before: DevicesMap; readonly after: DevicesMap } = { before: {}, after: {} },
): Promise<void> {
  const added = NEWER_SETTINGS.flatMap(([uses, extension]) => {
    const had = uses({ config: before, devices: devices.before });
    const now = uses({ config: after, devices: devices.after });
    return now.filter((name) => !had.includes(name)).map((name) => [name, extension] as const);
  });
  if (added.length === 0) return;
  const answers = await peers.askAll<Server>({ method: 'GET', path: '/1.0', timeoutMs: ANSWER_MS });
  for (const { id, name } of peers.others()) {
    const extensions = answers.find(({ node }) => node.id === id)?.value?.api_extensions;
    const [setting] = added.find(([, extension]) => extensions?.includes(extension) !== true) ?? [];
    if (setting === undefined) continue;
    const cause =
      extensions === undefined ? 'does not answer, and may not enforce it. Start or remove it' : 'would not enforce it. Upgrade it';
    throw invalid(`Cannot set ${setting}: member ${quote(name)} ${cause} first`);
  }
}
