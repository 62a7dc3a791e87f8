import { once } from 'node:events';
import { InstancePortForwardPostSchema } from '@incus/api/instances/port-forward.schema.js';
import { decode } from '@incus/api/values/decode.js';
import { relayTcp } from '@incus/client/tcp-relay.js';
import { demand } from '../../core/access/authorizer.js';
import type { UpgradeRoute } from '../../core/http/upgrades.js';
import type { InstancesService } from '../listing/instances.service.js';
import type { InstancePorts } from './instance-ports.service.js';

/** Less than the 30 seconds for which the daemon waits for a VM's agent. */
const CONNECT_MS = 20_000;

/**
 * Stock clients drop bytes that arrive together with the HTTP answer. The greeting of a server such as MySQL therefore waits this
 * long, or until the client has sent something.
 */
const GREETING_DELAY_MS = 250;

/** A request with `Upgrade: tcp`. */
export const portForwardRoute = (instances: InstancesService, ports: InstancePorts): UpgradeRoute => ({
  path: /^\/1\.0\/instances\/([^/]+)\/port-forward$/,
  method: 'POST',
  async handle({ caller, params: [name = ''], checkRaw, readJson, acceptRaw }) {
    checkRaw('tcp');
    const { address, port } = decode(InstancePortForwardPostSchema, await readJson());
    const instance = await instances.record(caller, name);
    // Any other address may be that of a neighbour, which trusts this instance.
    if (!['', '127.0.0.1', '::1'].includes(address)) demand(caller, 'can_exec', { type: 'instance', project: instance.project, name });
    const guest = await ports.connect(instance, { address: address || '127.0.0.1', port }, AbortSignal.timeout(CONNECT_MS));
    try {
      const client = acceptRaw('tcp');
      client.allowHalfOpen = true;
      // The timeout is no failure, and the relay notices a broken connection itself.
      await once(client, 'readable', { signal: AbortSignal.timeout(GREETING_DELAY_MS) }).catch(() => undefined);
      await relayTcp(client, guest);
    } finally {
      guest.destroy();
    }
  },
});
