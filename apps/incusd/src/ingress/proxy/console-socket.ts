import { isIP } from 'node:net';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { parseHostPort } from '@incus/base/host-port.js';
import type { Socket } from '@incus/drivers/haproxy/ingress/listeners.js';

const API_PORT = 8443;

/** Where the proxy reaches this member's API. Undefined if that listens on no IP address. @param config With the member's own keys. */
export function consoleSocket(config: ConfigMap): Socket | undefined {
  const sockets = [config['core.https_address'], config['cluster.https_address']].flatMap((value) => {
    if (!value) return [];
    const { host, port } = parseHostPort(value, API_PORT);
    return { address: ['', '::', '0.0.0.0', 'localhost'].includes(host) ? '127.0.0.1' : host, port };
  });
  return sockets.find(({ address }) => isIP(address) !== 0);
}
