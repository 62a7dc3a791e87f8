import { once } from 'node:events';
import { appendFileSync, createReadStream, existsSync, statSync, writeFileSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer, type Server } from 'node:https';
import { join } from 'node:path';
import { selfSignedCertificate } from '@incus/client/self-signed.js';
import { MockIssuer } from '../fixtures/mock-issuer.js';
import { OpenFgaServer } from '../fixtures/openfga-server.js';

const [IMAGES, ISSUER, OPENFGA] = ['images.linuxcontainers.org', 'login.example.org', 'fga.example.org'];
export const OUTSIDE_HOSTS = [IMAGES, ISSUER, OPENFGA, 'loki.example.org', 'siem.example.org', 'chat.example.org'];

/**
 * Mocks of the services that the manual names, behind one Unix socket in the lab's directory. The names of the hosts that got a
 * request are appended to the file `requests` there.
 */
export class Outside {
  readonly certificateFile: string;
  private readonly server: Server;
  private readonly issuer: MockIssuer;
  private readonly openFga = new OpenFgaServer();

  constructor(
    private readonly dir: string,
    private readonly images: string,
  ) {
    const now = new Date(Date.now() - 60_000);
    const pair = selfSignedCertificate({ commonName: 'outside', usage: 'server', dnsNames: OUTSIDE_HOSTS, now, curve: 'prime256v1' });
    const tls = { cert: pair.certificate, key: pair.key };
    this.certificateFile = join(dir, 'outside.crt');
    writeFileSync(this.certificateFile, tls.cert);
    this.issuer = new MockIssuer(tls, `https://${ISSUER}`);
    const alice = { email: 'alice@example.org', email_verified: true, groups: ['engineering'] };
    this.issuer.shape = { access: alice, id: alice };
    this.server = createServer(tls, (request, response) => this.route(request, response));
  }

  async start(): Promise<void> {
    await once(this.server.listen(join(this.dir, 'outside.sock')), 'listening');
  }

  stop(): void {
    this.server.close();
    this.server.closeAllConnections();
  }

  private route(request: IncomingMessage, response: ServerResponse): void {
    const { hostname, pathname } = new URL(request.url ?? '', `https://${request.headers.host}`);
    appendFileSync(join(this.dir, 'requests'), `${hostname}\n`);
    const file = join(this.images, pathname);
    if (hostname === ISSUER) void this.issuer.answer(request, response);
    else if (hostname === OPENFGA) this.openFga.handle(request, response);
    else if (hostname !== IMAGES) request.resume().once('end', () => response.writeHead(204).end());
    else if (existsSync(file)) createReadStream(file).pipe(response.writeHead(200, { 'content-length': statSync(file).size }));
    else response.writeHead(404).end();
  }
}
