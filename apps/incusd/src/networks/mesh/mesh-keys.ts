/** The public keys of the members. One that cannot encrypt has an empty key. */
import { createHash } from 'node:crypto';
import { invalid } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { listNodes } from '@incus/db/repositories/cluster/nodes.repository.js';
import { listMeshEndpoints, type MeshEndpoint } from '@incus/db/repositories/networks/mesh.repository.js';
import type { View } from '@incus/db/store/store.js';
import { WireguardKey } from '@incus/drivers/network/mesh/wireguard-key.js';
import { isEncrypted } from '@incus/drivers/network/mesh/wireguard-plan.js';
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

/** Turning encryption on would cut such a member off. @throws Fault `invalid` */
export function requireMemberKeys(view: View, former: ConfigMap, config: ConfigMap): void {
  if (!isEncrypted(config) || isEncrypted(former)) return;
  const keyless = listMeshEndpoints(view).flatMap(({ nodeId, address, publicKey }) => (address !== '' && publicKey === '' ? [nodeId] : []));
  const names = listNodes(view).flatMap(({ id, name }) => (keyless.includes(id) ? [quote(name)] : []));
  if (names.length === 0) return;
  throw invalid(
    `Cannot set "mesh.encrypted": WireGuard is not available on ${names.join(', ')}. Run "incus admin doctor" there to see what to install. A member notices new packages within a minute`,
  );
}
