import { shellCommand } from '@incus/base/shell-command.js';
import { cleanPath, isRestrictedProject, listed, PROXIES } from './project-restrictions.js';
import type { ConfigMap } from '../values/config-map.js';
import { quote } from '../values/go-text.js';
import type { AuthRole } from '../access/auth-group.js';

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

/** Root of a VM reads a shared directory as root of the host. */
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

/** An operator of a project, an instance or a profile can make a container privileged. */
const CONFIGURING_TYPES: readonly string[] = ['project', 'instance', 'profile'];

/** Why the holder of a role can become root. That `admin` of the server can is what its name says. @param config Of the role's project. */
export function wayToRoot({ role, type, project }: AuthRole, config: ConfigMap = {}): string | undefined {
  if (role === 'viewer' || role === 'user') return undefined;
  if (type === 'server')
    return role === 'admin' ? undefined : `The role ${role} on the server is as good as root. Grant it on a restricted project instead`;
  if (!CONFIGURING_TYPES.includes(type)) return undefined;
  const start = `The role ${role} in project ${quote(project)} is as good as root on the server`;
  if (type === 'project' && role !== 'operator') return `${start}, because it can lift the project's restrictions. Grant operator instead`;
  const ways = waysToRoot(config).map((key) => `${key}=${config[key]}`);
  if (isRestrictedProject(config)) return ways.length === 0 ? undefined : `${start}, because the project has ${ways.join(' and ')}`;
  return `${start}, because the project is not restricted. To restrict it, run: ${shellCommand('incus', 'project', 'set', project, 'restricted=true')}`;
}
