import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { ConfinedTree } from '../archive/confined-tree.js';
import { HOST_KEY_TYPES, newHostKey } from './ssh-host-keys.js';

const FILE_BYTES_MAX = 1024 ** 2;
const OWNER_WRITES = 0o200;

/** DHCP clients keep their IDs and leases here. systemd-networkd derives its ID from the machine ID. */
export const DHCP_DIRECTORIES = ['/var/lib/dhcp', '/var/lib/dhclient', '/var/lib/dhcpcd', '/var/lib/NetworkManager', '/var/db/dhcpcd'];
const DHCP_FILES = /^(duid|secret|secret_key|dhclient.*\.leases~?|.*\.lease6?)$/;
/** DSA, which OpenSSH has dropped, and the certificates of the former keys. */
const OUTDATED_HOST_KEYS = /^ssh_host_(dsa_key.*|.*-cert\.pub)$/;

/**
 * Gives the copied files of a stopped container their own machine ID, host name and SSH host keys, and removes the IDs of its DHCP
 * clients. It creates no file.
 */
export function renewIdentity(volumePath: string, { name, uuid }: { readonly name: string; readonly uuid: string }): Promise<void> {
  // An empty or "uninitialized" ID asks systemd for a new one.
  const withMachineId = (text: string): string => text.replace(/^[0-9a-f]{32}/i, uuid.replaceAll('-', ''));
  return ConfinedTree.use(join(volumePath, 'rootfs'), async (tree) => {
    for (const path of ['/etc/machine-id', '/var/lib/dbus/machine-id']) await edit(tree, path, withMachineId);
    await rename(tree, name);
    await renewHostKeys(tree, name);
    for (const directory of DHCP_DIRECTORIES) await ifOrdinary(tree.removeMatching(directory, DHCP_FILES));
  });
}

async function renewHostKeys(tree: ConfinedTree, name: string): Promise<void> {
  for (const type of HOST_KEY_TYPES) {
    const path = `/etc/ssh/ssh_host_${type}_key`;
    if ((await ifOrdinary(tree.stat(path)))?.isFile() !== true) continue;
    const { privateKey, publicKey } = await newHostKey(type, `root@${name}`);
    await edit(tree, path, () => privateKey);
    await edit(tree, `${path}.pub`, () => publicKey);
  }
  await ifOrdinary(tree.removeMatching('/etc/ssh', OUTDATED_HOST_KEYS));
}

/** For images without templates. Read-only files stay, such as those in the store of NixOS. */
async function rename(tree: ConfinedTree, name: string): Promise<void> {
  const { mode = 0 } = (await ifOrdinary(tree.stat('/etc/hostname'))) ?? {};
  if ((mode & OWNER_WRITES) === 0) return;
  const former = (await edit(tree, '/etc/hostname', () => `${name}\n`))?.trim();
  const renamed = (line: string): string => line.replace(/\S+/g, (word) => (word === former ? name : word));
  if (former !== 'localhost') await edit(tree, '/etc/hosts', (text) => text.replace(/^127\..*/gm, renamed));
}

/** @returns The former content */
async function edit(tree: ConfinedTree, path: string, change: (text: string) => string): Promise<string | undefined> {
  const text = (await ifOrdinary(tree.readFile(path, FILE_BYTES_MAX)))?.toString();
  if (text !== undefined && change(text) !== text) await tree.writeFile(path, change(text), { uid: 0, gid: 0, mode: 0o644 });
  return text;
}

/** A loop of links, a device or a huge file holds no identity, and must not prevent the fork. */
const ifOrdinary = <T>(access: Promise<T>): Promise<T | undefined> =>
  access.catch((error: unknown) => {
    if (error instanceof Fault && error.kind === 'invalid') return undefined;
    throw error;
  });
