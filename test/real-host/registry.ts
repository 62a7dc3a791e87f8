import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { PROXIED_HOST } from '../fixtures/company-certificate.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { PROBE_LAYER } from '../docker/probe.js';
import { NEIGHBOUR_ADDRESS } from './recipes.mjs';
import type { Server } from './server.js';

/** For Compose files; the client knows it as `registry:web:1`. It is BusyBox, and serves "web" on port 80. */
export const WEB_IMAGE = `${PROXIED_HOST}/web:1`;
export const PROBE_IMAGE = `${PROXIED_HOST}/probe:1`;

/** In block style, as the client writes it. With other YAML each command would start Node. */
const CLIENT_CONFIG = `default-remote: local
remotes:
  registry:
    addr: https://${PROXIED_HOST}
    protocol: oci
    public: true
`;

/** Makes the neighbour serve these images, and root's client trust it. @returns A function that stops the registry. */
export async function serveRegistry(server: Server): Promise<() => Promise<void>> {
  const registry = await OciRegistry.start();
  registry.publish('web', '1', { files: { 'www/index.html': 'web\n' }, config: { Cmd: ['httpd', '-f', '-h', '/www'] } });
  registry.publish('probe', '1', { isBare: true, layers: [PROBE_LAYER], config: { Entrypoint: ['/probe'] } });
  // A Unix socket crosses network namespaces.
  const path = server.emulator.path('registry.socket');
  rmSync(path, { force: true });
  const relay = createServer((client) => {
    const upstream = connect(registry.port, '127.0.0.1');
    client.on('error', () => upstream.destroy()).pipe(upstream);
    upstream.on('error', () => client.destroy()).pipe(client);
  });
  await once(relay.listen(path), 'listening');
  // systemd-resolved asks no DNS server for a name below `.invalid`.
  await server.ok(`echo ${NEIGHBOUR_ADDRESS} ${PROXIED_HOST} >>/etc/hosts`);
  await server.write('/root/.config/incus/servercerts/registry.crt', registry.certificate);
  await server.write('/root/.config/incus/config.yml', CLIENT_CONFIG);
  return async () => {
    relay.close();
    await registry.stop();
  };
}
