/** Containers that use the network namespace of the host or of a different container (`oci.network`). */
import { networkOwnerOf, sharedNetworkError } from '@incus/api/instances/oci-network.js';
import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { isRunning, type ProcessIdentity } from '../../host/kernel/detached.js';
import type { ContainerSpec, SharedNetwork } from '../spec/instance-spec.js';
import { existsSync } from '../../host/lanes/blocking.js';
import { readFile } from '../../host/lanes/files.js';
import { type ApplicationFiles, applicationFilesOf } from './application-files.js';

type Paths = Parameters<typeof applicationFilesOf>[0];

/** True for a running application container that a release before 0.4.0 has started. */
export const lacksNameFiles = (files: ApplicationFiles): boolean => existsSync(files.dhcpRecord) && !existsSync(files.writable);

/** @param initOf Finds the first process of a running container by its key. @throws Fault `invalid` */
export async function sharedNetworkOf(
  spec: ContainerSpec,
  paths: Paths,
  initOf: (key: string) => Promise<ProcessIdentity | undefined>,
): Promise<SharedNetwork | undefined> {
  if (!spec.config['oci.network']) return undefined;
  const error = sharedNetworkError(spec.config, spec.nics[0]?.device);
  if (error !== undefined) throw invalid(error);
  const name = networkOwnerOf(spec.config);
  if (name === undefined) return { kind: 'host' };
  const refusal = (reason: string): Error => invalid(`Cannot use the network of instance ${quote(name)}: ${reason}`);
  // A key ends with the name, after the project.
  const key = `${spec.key.slice(0, -spec.name.length)}${name}`;
  const [init, files] = [await initOf(key), applicationFilesOf(paths, key)];
  if (init === undefined || !isRunning(init)) throw refusal('it is not a running container on this server. Start it there first');
  if (!existsSync(files.dhcpRecord)) throw refusal('it must be an application container without oci.network');
  if (lacksNameFiles(files)) throw refusal('a release before 0.4.0 started it. Restart it first');
  if (!(await hasSameIds(spec, init)))
    throw refusal('the two have different ID maps. Give both the same security.privileged, and unset security.idmap.isolated');
  const hostname = (await readFile(files.givenHostname, 'utf8')).trim();
  return { kind: 'instance', name, init, hostname, hosts: files.hosts, resolvConf: files.resolvConf };
}

/** The container joins the user namespace too, which owns the network. */
async function hasSameIds({ idmap, privileged }: ContainerSpec, { pid }: ProcessIdentity): Promise<boolean> {
  const linesOf = async (process: number | 'self', kind: string): Promise<string[]> =>
    (await readFile(`/proc/${process}/${kind}_map`, 'utf8'))
      .trim()
      .split('\n')
      .map((line) => line.trim().split(/\s+/).join(' '));
  for (const kind of ['uid', 'gid'] as const) {
    const ranges = idmap.filter((range) => range.kind !== (kind === 'uid' ? 'gid' : 'uid'));
    const own = privileged ? await linesOf('self', kind) : ranges.map((one) => `${one.containerId} ${one.hostId} ${one.count}`);
    if (own.toSorted().join() !== (await linesOf(pid, kind)).toSorted().join()) return false;
  }
  return true;
}

/** Call before the command runs: LXC was given a process ID, which a different process may have got. @throws Fault `invalid` */
export function requireOwnerRuns(shared: SharedNetwork | undefined): void {
  if (shared?.kind === 'instance' && !isRunning(shared.init))
    throw invalid(`Cannot use the network of instance ${quote(shared.name)}: it has stopped. Start it first`);
}

/** For a NIC that is added while the container runs. Only one with a network of its own has a DHCP client. @throws Fault `invalid` */
export function requireOwnNetwork(files: ApplicationFiles): void {
  if (existsSync(files.order) && !existsSync(files.dhcpRecord))
    throw invalid('A NIC cannot be added, because the container was started with oci.network. Stop it first');
}

export function sharedNetworkLines({ sharedNetwork: shared, privileged }: ContainerSpec): (readonly [key: string, value: string])[] {
  if (shared === undefined) return [];
  if (shared.kind === 'host') return [['lxc.net.0.type', 'none']];
  return ['net', ...(privileged ? [] : ['user'])].map((kind) => [`lxc.namespace.share.${kind}`, String(shared.init.pid)]);
}

export const sharesUsers = ({ sharedNetwork, privileged }: ContainerSpec): boolean => sharedNetwork?.kind === 'instance' && !privileged;

/** Only the owner of a network namespace may mount sysfs, so such a container sees that of the host. */
export const needsHostSysfs = ({ sharedNetwork, privileged }: ContainerSpec): boolean => sharedNetwork?.kind === 'host' && !privileged;
