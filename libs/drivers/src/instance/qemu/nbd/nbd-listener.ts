import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { descriptorOf } from '../../../host/sockets/peer-credentials.js';
import type { QmpClient } from '../monitor/qmp-client.js';
import { open, rename, rm } from '../../../host/lanes/files.js';

/** Starts QEMU's one NBD server. QEMU may not create sockets, so it gets one, which has its name only once the server runs. */
export async function startNbdServer(monitor: QmpClient, folder: string, name: string): Promise<void> {
  const server = createServer();
  // The directory's own path may be too long for a socket.
  const directory = await open(folder, 'r');
  const path = `${directory.path}/${name}`;
  try {
    await rm(`${path}.new`, { force: true });
    server.listen(`${path}.new`);
    await once(server, 'listening');
    await monitor.runWith(descriptorOf(server as unknown as Socket), 'getfd', { fdname: name });
    await monitor.run('nbd-server-start', { addr: { type: 'fd', data: { str: name } } });
    // Node removes the name that it knows when it closes its end.
    await rename(`${path}.new`, path);
  } finally {
    server.close();
    await directory.close();
  }
}
