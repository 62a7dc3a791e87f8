import { cleanPath, isRestrictedProject, listed, PROXIES } from '@incus/api/projects/project-restrictions.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { listAuthGroups } from '@incus/db/repositories/access/auth-groups.repository.js';
import type { View } from '@incus/db/store/store.js';
import { operates } from './project-operators.js';

/** With `allow`, each of these lets an instance reach the host as root. */
const WAYS_TO_ROOT: readonly string[] = [
  'restricted.containers.privilege',
  'restricted.containers.lowlevel',
  'restricted.virtual-machines.lowlevel',
  'restricted.devices.pci',
  'restricted.devices.unix-block',
  'restricted.devices.unix-char',
  'restricted.devices.unix-hotplug',
  PROXIES,
];

/** Root of a VM writes to a shared directory as root of the host. */
const SYSTEM_PATHS = '/bin /boot /dev /etc /lib /lib64 /proc /root /run /sbin /sys /usr /var/lib/incus /var/run /var/spool'.split(' ');

const isWithin = (path: string, parent: string): boolean => parent === '/' || `${path}/`.startsWith(`${parent}/`);

const reachesSystem = (path: string): boolean => SYSTEM_PATHS.some((one) => isWithin(path, one) || isWithin(one, path));

/** The keys of a restricted project with which its operator can still become root. */
export function waysToRoot(config: ConfigMap): string[] {
  const paths = listed(config, 'restricted.devices.disk.paths');
  const hasSystem = paths.length === 0 || paths.map(cleanPath).some(reachesSystem);
  const allowed = [...WAYS_TO_ROOT, ...(hasSystem ? ['restricted.devices.disk'] : [])].filter((key) => config[key] === 'allow');
  const mapsRoot = listed(config, 'restricted.idmap.uid').some((range) => Number(range.split('-')[0]) === 0);
  return mapsRoot ? [...allowed, 'restricted.idmap.uid'] : allowed;
}

const confines = (config: ConfigMap): boolean => isRestrictedProject(config) && waysToRoot(config).length === 0;

/** For a change of a project that makes its operators as good as root. */
export function openedProjectWarning(view: View, project: string, before: ConfigMap, after: ConfigMap): string | undefined {
  if (!confines(before) || confines(after)) return undefined;
  const groups = listAuthGroups(view)
    .filter((group) => operates(group, project))
    .map(({ name }) => quote(name));
  if (groups.length === 0) return undefined;
  return `The operators of project ${quote(project)} can now become root on the server. They are in the groups ${groups.join(', ')}`;
}
