/** Requests that arrive at a different member than that of their instance. Each test builds on those before it. */
import { existsSync } from 'node:fs';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { selfSignedCertificate } from '@incus/client/self-signed.js';
import { RouteClient } from '../fixtures/routed-app.js';
import { RoutedPair } from '../fixtures/routed-pair.js';

jest.setTimeout(400_000);
let site: RoutedPair;

beforeAll(async () => {
  site = await RoutedPair.start();
  for (const server of ['m1', 'm2']) await site.incus(`network create br0 --target ${server}`);
  await site.incus('network create br0 ipv4.address=10.78.0.1/24 ipv6.address=none raw.dnsmasq=no-resolv');
  await site.incus('launch app web -n br0 --target m1 -c ingress.routes=web.lan -c ingress.routes.web.lan.allow=any');
  await site.untilAnswers('web.lan', 'web');
});
afterAll(() => site.mesh.dispose());

test("an instance on a bridge sees the client's address through every server, and the witness runs no proxy", async () => {
  for (const client of site.clients) {
    const { headers } = await client.fetch('web.lan', { headers: { 'x-forwarded-for': 'forged' } });
    expect(headers?.['x-forwarded-for']).toBe('10.0.0.200');
    expect(await (await client.websocket('web.lan'))()).toBe(true);
  }
  expect(existsSync(site.mesh.pair.member('w').proxy.directory)).toBe(false);
});

test('the relay serves only members', async () => {
  const { certificate: cert, key } = selfSignedCertificate({ commonName: 'stranger', usage: 'both' });
  const relay = new RouteClient('10.0.0.1');
  for (const options of [{}, { servername: '_relay' }, { servername: '_relay', cert, key }])
    expect(await relay.fetch('web.lan', options)).toMatchObject({ status: 0 });
});

test('a port that is taken on a different member refuses the change', async () => {
  await site.incus('config set core.metrics_address=10.0.0.102:9000', 'm2');
  await expect(site.incus('config set ingress.http_port=9000')).rejects.toThrow(/Member "m2": .* cannot listen on port 9000/);
});

test('no request fails while the instance moves', async () => {
  const { failures } = await site.underLoad('web.lan', () => site.incus('move web --target m2 --stateless'));
  expect(failures).toEqual([]);
});

test('a proxy without its daemon never sends a request to the next owner of an address', async () => {
  await site.incus('launch app old --target m2 -c ingress.routes=old.lan -d eth0,ipv4.address=10.77.0.9');
  await site.untilAnswers('old.lan', 'old');
  await site.mesh.pair.member('m1').crash();
  await site.incus('delete -f old', 'm2');
  await site.incus('launch app next --target m2 -d eth0,ipv4.address=10.77.0.9', 'm2');
  await site.mesh.untilWorks('next', 'wget -qO- http://10.77.0.9');
  expect(await site.clients[0].fetch('old.lan')).toMatchObject({ status: 404 });
  expect(await site.clients[0].fetch('web.lan')).toMatchObject({ name: 'web' });
});
