import { connect } from 'node:net';
import { parseHostPort } from '@incus/base/host-port.js';
import { nodesNow } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';

const CONNECT_MS = 1_000;
const HTTPS_PORT = 8443;

/** Whether a member's host accepts connections to its API, also while no daemon runs there. @param member Its id in the log. */
export function isPortOpen(store: Store, member: string): Promise<boolean> {
  const address = nodesNow(store).find((node) => node.identity?.member === member)?.address;
  if (address === undefined) return Promise.resolve(false);
  return new Promise((resolve) => {
    const socket = connect({ ...parseHostPort(address, HTTPS_PORT), timeout: CONNECT_MS });
    const end = (isOpen: boolean) => (): void => {
      socket.destroy();
      resolve(isOpen);
    };
    socket.once('connect', end(true)).once('timeout', end(false)).on('error', end(false));
  });
}
