/** Which meshes are encrypted, and the public keys of the members. One that cannot encrypt has an empty key. */
import { createHash } from 'node:crypto';
import { invalid } from '@incus/base/fault.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { MESH_NETWORK_TYPE } from '@incus/api/networks/network-types.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { listNodes } from '@incus/db/repositories/cluster/nodes.repository.js';
import { hasMeshes, listMeshEndpoints, type MeshEndpoint } from '@incus/db/repositories/networks/mesh.repository.js';
import { listNetworks } from '@incus/db/repositories/networks/networks.repository.js';
import type { View } from '@incus/db/store/store.js';
import { WireguardKey } from '@incus/drivers/network/mesh/wireguard-key.js';
import { ENCRYPTED_KEY, isEncrypted, PLAIN_CHOICE } from '@incus/drivers/network/mesh/wireguard-plan.js';
import { wireguardLack } from '@incus/drivers/network/mesh/wireguard-support.js';

interface Host {
  readonly fake: boolean;
  readonly paths: { readonly dir: string };
}

/** Makes a new key if the file is lost, or if this server is a clone of an older member. */
export async function ownPublicKey({ fake, paths }: Host, nodeId: number, endpoints: readonly MeshEndpoint[]): Promise<string> {
  if (fake) return createHash('sha256').update(`${nodeId}`).digest('base64');
  if ((await wireguardLack()) !== undefined) return '';
  const key = new WireguardKey(paths.dir);
  const present = key.publicKey();
  return present === undefined || endpoints.some((other) => other.nodeId < nodeId && other.publicKey === present) ? key.renew() : present;
}

/** A mesh is encrypted unless somebody has said no. @param former Undefined for a new network. */
export function withEncryption(type: string, config: ConfigMap, former?: ConfigMap): ConfigMap {
  const isOlder = former !== undefined && !former[ENCRYPTED_KEY];
  const isDefault = type === MESH_NETWORK_TYPE.name && !config[ENCRYPTED_KEY] && !isOlder;
  return isDefault ? { ...config, [ENCRYPTED_KEY]: 'true' } : config;
}

/** Members publish their keys only while the cluster has a mesh. @returns Their names. */
export function keylessMembers(view: View): string[] {
  if (!hasMeshes(view)) return [];
  const keyless = listMeshEndpoints(view).flatMap(({ nodeId, address, publicKey }) => (address !== '' && publicKey === '' ? [nodeId] : []));
  return listNodes(view).flatMap(({ id, name }) => (keyless.includes(id) ? [name] : []));
}

const lackOn = (members: readonly string[]): string =>
  `WireGuard is not available on ${members.map((name) => quote(name)).join(', ')}. Run "incus admin doctor" there to see what to install. A member notices new packages within a minute`;

/** Turning encryption on would cut such a member off. @throws Fault `invalid` */
export function requireMemberKeys(view: View, former: ConfigMap, config: ConfigMap): void {
  const keyless = isEncrypted(config) && !isEncrypted(former) ? keylessMembers(view) : [];
  if (keyless.length > 0) throw invalid(`Cannot encrypt the network: ${lackOn(keyless)}. ${PLAIN_CHOICE}`);
}

/** Why this server cannot encrypt, and what to install. Empty if it can. */
export async function ownLack({ fake }: Pick<Host, 'fake'>): Promise<string> {
  const lack = fake ? undefined : await wireguardLack();
  return lack === undefined ? '' : `${lack.reason}. ${lack.advice}`;
}

/** A server alone needs no WireGuard, so this is asked when it forms or joins a cluster. @param lack Its {@link ownLack}. */
export function encryptionProblems(view: View, lack: string): string[] {
  const keyless = keylessMembers(view);
  const causes = [...(lack === '' ? [] : [`on this server ${lack}`]), ...(keyless.length === 0 ? [] : [lackOn(keyless)])];
  const encrypted = causes.length === 0 ? [] : listNetworks(view, '', undefined).filter(({ config }) => isEncrypted(config));
  const [first] = encrypted;
  if (first === undefined) return [];
  const project = first.project === 'default' ? [] : ['--project', first.project];
  const command = shellCommand('incus', 'network', 'set', first.name, `${ENCRYPTED_KEY}=false`, ...project);
  const more = encrypted.length > 1 ? `, and so on for ${encrypted.length - 1} more` : '';
  return causes.map((cause) => `Network ${quote(first.name)} is encrypted, but ${cause}. ${PLAIN_CHOICE}: "${command}"${more}`);
}
