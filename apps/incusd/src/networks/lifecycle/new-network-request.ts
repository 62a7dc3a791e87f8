import type { NetworksPost } from '@incus/api/networks/network.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Tables } from '@incus/db/store/rehearsal.js';
import type { AnnouncedEvent } from '@incus/db/store/store.js';
import type { NetworkDriver } from '@incus/drivers/network/driver.js';
import { requireMemberKeys, withEncryption } from '../mesh/mesh-keys.js';
import { withGrantedSubnets } from '../mesh/mesh-subnets.js';

/** A request to create a network, after its name, type and project have been checked. */
export interface NewNetworkRequest {
  readonly driver: NetworkDriver;
  readonly type: string;
  /** The project that will own the network. */
  readonly project: string;
  readonly post: NetworksPost;
  /** The `network-created` event. It is emitted once per network. */
  readonly event: AnnouncedEvent;
}

/** The request's configuration with its defaults and automatic subnets. @param taken The subnets of all networks. @throws Fault */
export function filledConfig(
  store: Tables,
  { driver, type, project, post }: NewNetworkRequest,
  taken: readonly string[],
): Promise<ConfigMap> {
  const [name, config] = [post.name, withEncryption(type, post.config)];
  store.readNow((view) => requireMemberKeys(view, {}, config));
  return driver.fill(
    name,
    store.readNow((view) => withGrantedSubnets(view, { project, name, type, config }, true)),
    taken,
  );
}
