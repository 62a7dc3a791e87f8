import type { NetworksPost } from '@incus/api/networks/network.js';
import type { AnnouncedEvent } from '@incus/db/store/store.js';
import type { NetworkDriver } from '@incus/drivers/network/driver.js';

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
