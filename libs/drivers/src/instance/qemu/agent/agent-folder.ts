import { join } from 'node:path';
import { isTrue, isTrueOrEmpty } from '@incus/api/values/go-text.js';
import { isWindows } from '@incus/api/instances/vm-hardware.js';
import { ifPresent, isPresent } from '../../../host/files/if-present.js';
import { allEnded } from '../../../host/programs/all-ended.js';
import { NOBODY } from '../../../host/programs/confinement.js';
import { ConfinedTree } from '../../../image/archive/confined-tree.js';
import { installAgent, isImportedGuest } from '../../../image/foreign/imported-guest.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { originOf } from '../hardware/guest-hardware.js';
import { shareTag } from '../options/qemu-names.js';
import { lstat, mkdir, rm, stat, symlink } from '../../../host/lanes/files.js';
import type { AgentIdentity } from './agent-identity.js';
import { INSTALL_SCRIPT, SERVICE, SETUP_SCRIPT, UDEV_RULE } from './guest-files.js';
import { WINDOWS_INSTALL_SCRIPT, WINDOWS_SETUP_SCRIPT } from './windows-files.js';

/** Where Debian's package puts the agents. Before 7.0 it has only `incus-agent`, for Linux. */
const PACKAGED = '/usr/libexec/incus';

/** The name of the agent in the guest. */
const programOf = ({ config }: Pick<VmSpec, 'config'>): string => (isWindows(config) ? 'incus-agent.exe' : 'incus-agent');

const MOUNTS = 'agent-mounts.json';
const CONNECTION = 'agent.conf';
const CONNECTION_BYTES_MAX = 64 * 1024;

export interface FolderContent {
  readonly identity: AgentIdentity;
  /** Directory with `incus-agent.linux.ARCHITECTURE`; empty takes the agent of the distribution. */
  readonly agentPath: string;
  /** Port of the host where the guest finds its own API. */
  readonly hostPort: number;
}

/**
 * Writes the directory `config` in a VM's volume, which is shared with the guest: the agent, its certificates and its settings. The
 * template code writes `files` in it.
 */
export async function writeAgentDirectory(spec: VmSpec, content: FolderContent): Promise<string> {
  const source = await findAgent(content.agentPath, spec);
  const program = programOf(spec);
  const folder = join(spec.volumePath, 'config');
  await mkdir(folder, { recursive: true, mode: 0o700 });
  // The directory may come from an import, so no link in it may be followed.
  await ConfinedTree.use(folder, async (tree) => {
    if (source !== undefined && !(await isCopyOf(tree, program, source)))
      await tree.putCopy(program, source, { uid: 0, gid: 0, mode: 0o700 });
  });
  await rm(join(folder, 'nics'), { recursive: true, force: true });
  await ConfinedTree.use(spec.volumePath, (volume) =>
    allEnded([
      linkForLxd(folder),
      ...Object.entries(filesOf(spec, content)).map(([path, text]) =>
        volume.writeFile(`config/${path}`, text, { uid: 0, gid: 0, mode: text.startsWith('#!') ? 0o700 : 0o400 }),
      ),
    ]),
  );
  return folder;
}

/** Images and guests of LXD look for the agent under the name that it has there. Without one of Incus, LXD's own stays. */
async function linkForLxd(folder: string): Promise<void> {
  if (!(await isIn(folder, 'incus-agent'))) return;
  const link = join(folder, 'lxd-agent');
  await rm(link, { force: true });
  await symlink('incus-agent', link);
}

/** Rewrites the list of mounts for an agent that starts later: shares may have changed since QEMU started. */
export async function writeMounts(spec: VmSpec): Promise<void> {
  await ConfinedTree.use(spec.volumePath, (volume) =>
    volume.writeFile(`config/${MOUNTS}`, json(mountsOf(spec)), { uid: NOBODY, gid: NOBODY, mode: 0o400 }),
  );
}

/**
 * Rewrites the agent's host settings with the current `security.guestapi`, for an agent that starts later.
 * @returns The same settings for a running agent; undefined if the VM was started without an agent.
 */
export async function writeConnection(spec: VmSpec): Promise<object | undefined> {
  return ConfinedTree.use(spec.volumePath, async (volume) => {
    const known = await volume.readFile(`config/${CONNECTION}`, CONNECTION_BYTES_MAX);
    if (known === undefined) return undefined;
    const connection = { ...(JSON.parse(known.toString('utf8')) as object), ...guestApiOf(spec) };
    await volume.writeFile(`config/${CONNECTION}`, json(connection), { uid: NOBODY, gid: NOBODY, mode: 0o400 });
    return connection;
  });
}

/** @returns Undefined if this server has no agent. Guests then run without one, or with one from a different server. */
export async function findAgent(
  agentPath: string,
  { architecture, config }: Pick<VmSpec, 'architecture' | 'config'>,
): Promise<string | undefined> {
  const system = isWindows(config) ? 'windows' : 'linux';
  const paths = [join(agentPath || PACKAGED, `incus-agent.${system}.${architecture}`)];
  if (agentPath === '' && system === 'linux') paths.push(join(PACKAGED, 'incus-agent'));
  for (const path of paths) if (await isPresent(path)) return path;
  return undefined;
}

const isIn = async (folder: string, name: string): Promise<boolean> => (await ifPresent(lstat(join(folder, name)))) !== undefined;

/** The next step for a user whose guest has no running agent. */
export async function whyNoAgent(spec: Pick<VmSpec, 'name' | 'volumePath' | 'config'>): Promise<string> {
  const wasHandedOver = await isIn(join(spec.volumePath, 'config'), programOf(spec));
  if (isWindows(spec.config))
    return wasHandedOver
      ? 'Windows needs the vsock driver of virtio-win and a disk with source=agent:config. Run install.ps1 from that disk'
      : 'This server has no agent for Windows. Install the package "incus-agent", 7.0 or later, and restart the instance';
  const step = wasHandedOver
    ? 'Wait until the guest has booted, or use "incus console" to start incus-agent in it'
    : 'This server had none for it. Install the package "incus-agent" and restart the instance';
  return isImportedGuest(spec.config) ? `${step}. An imported disk comes without the agent. ${installAgent(spec.name)}` : step;
}

/** Whether the copy is newer than the package's file and has its size. Copying at each start would fill snapshots. */
async function isCopyOf(tree: ConfinedTree, program: string, source: string): Promise<boolean> {
  const [copy, original] = [await tree.stat(program), await stat(source)];
  return copy?.isFile() === true && copy.size === original.size && copy.mtimeMs >= original.ctimeMs;
}

/** Pure: everything but the agent itself, by its place in the directory. */
export function filesOf(spec: VmSpec, { identity, hostPort }: FolderContent): Readonly<Record<string, string>> {
  return {
    'agent.crt': identity.agent.certificate,
    'agent.key': identity.agent.key,
    'server.crt': identity.host.certificate,
    // 2 is the host in every guest.
    [CONNECTION]: json({
      cid: 2,
      port: hostPort,
      certificate: identity.host.certificate,
      ...guestApiOf(spec),
    }),
    [MOUNTS]: json(mountsOf(spec)),
    ...(isTrue(spec.config['agent.nic_config']) ? nicsOf(spec) : {}),
    ...(isWindows(spec.config) ? WINDOWS_FILES : LINUX_FILES),
  };
}

const WINDOWS_FILES = { 'install.ps1': WINDOWS_INSTALL_SCRIPT, 'incus-agent-setup.ps1': WINDOWS_SETUP_SCRIPT };

const LINUX_FILES = {
  'install.sh': INSTALL_SCRIPT,
  'systemd/incus-agent.service': SERVICE,
  'systemd/incus-agent-setup': SETUP_SCRIPT,
  'udev/99-incus-agent.rules': UDEV_RULE,
};

/** LXD's own agent reads `devlxd`. */
function guestApiOf(spec: VmSpec): object {
  const isOn = isTrueOrEmpty(spec.config['security.guestapi']);
  return { dev_incus: isOn, ...(originOf(spec) === 'lxd' ? { devlxd: isOn } : {}) };
}

const json = (value: unknown): string => `${JSON.stringify(value)}\n`;

/** The agent tries virtiofs first, and 9p where this says so. */
const mountsOf = (spec: VmSpec): unknown[] =>
  spec.mounts.map(({ device, target, readonly }) => ({
    source: shareTag(device, { origin: originOf(spec) }),
    target,
    fstype: '9p',
    options: ['trans=virtio,msize=33554432', ...(readonly ? ['ro'] : [])],
  }));

/** The agent renames the NICs with these MAC addresses, and sets their MTUs, as configured. */
const nicsOf = ({ nics }: VmSpec): Record<string, string> =>
  Object.fromEntries(
    nics.map(({ device, name, hwaddr, mtu }) => [
      `nics/${encodeURIComponent(device)}.json`,
      json({ device_name: device, nic_name: name, mac_address: hwaddr.toLowerCase(), mtu: mtu ?? 0 }),
    ]),
  );
