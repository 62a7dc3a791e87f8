import { expect, test } from '@jest/globals';
import type { Server } from '@incus/api/server/server.js';
import { IncusClient } from '@incus/client/incus-client.js';
import { UnixTransport } from '@incus/client/unix-transport.js';
import { sameServer } from './image-source.js';

/** A client that knows its server's answer already. */
class Known extends IncusClient {
  constructor(
    private readonly environment: { certificate: string; server_name: string },
    options: { project?: string; target?: string } = {},
  ) {
    super(new UnixTransport(`/${environment.certificate}/${environment.server_name}`), options);
  }

  override server(): Promise<Server> {
    return Promise.resolve({ environment: this.environment } as Server);
  }
}

const node1 = { certificate: 'of the cluster', server_name: 'node1' };
const node2 = { certificate: 'of the cluster', server_name: 'node2' };

test('a server is the same under two names, but for another project', async () => {
  expect(await sameServer(new Known(node1), new Known(node1, { project: 'default' }))).toBe(true);
  expect(await sameServer(new Known(node1), new Known(node1, { project: 'other' }))).toBe(false);
  expect(await sameServer(new Known(node1), new Known({ ...node1, certificate: 'another' }))).toBe(false);
});

test('members of a cluster are not the same server', async () => {
  expect(await sameServer(new Known(node1), new Known(node2))).toBe(false);
  expect(await sameServer(new Known(node1, { target: 'node2' }), new Known(node2))).toBe(true);
  expect(await sameServer(new Known(node1, { target: 'node2' }), new Known(node1))).toBe(false);
});
