import { X509Certificate } from 'node:crypto';
import { request } from 'node:https';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Operation } from '@incus/api/server/operation.js';
import { selfSignedCertificate } from '@incus/client/self-signed.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { until } from '../fixtures/until.js';

/** One trust store for three members: what lets a client in, and what does not, whoever is asked and whoever died. */

let cluster: FakeCluster;
let ports: number[];
beforeAll(async () => {
  cluster = await FakeCluster.start('trust', 3);
  const members = JSON.parse(cluster.ok(1, 'cluster', 'list', '--format', 'json')) as { readonly url: string }[];
  ports = members.map(({ url }) => Number(new URL(url).port));
}, 120_000);
afterAll(() => cluster.dispose(), 60_000);

type Client = ReturnType<typeof selfSignedCertificate>;
const client = (name: string): Client => selfSignedCertificate({ commonName: name, usage: 'client' });

/** @returns Status of the answer; 0: there was none. */
function ask(member: number, { certificate, key }: Client, method: string, path: string, body?: object): Promise<number> {
  return new Promise((resolve) => {
    const port = ports[member - 1];
    const options = { host: '127.0.0.1', port, method, path, cert: certificate, key, rejectUnauthorized: false, agent: false as const };
    const sent = request(options, (response) => {
      response.resume();
      response.on('end', () => resolve(response.statusCode ?? 0));
    });
    sent.on('error', () => resolve(0));
    sent.end(body === undefined ? undefined : JSON.stringify(body));
  });
}

function issue(by: number): string {
  const post = JSON.stringify({ type: 'client', name: 'guest', token: true });
  const { metadata } = JSON.parse(cluster.ok(by, 'query', '--raw', '--request', 'POST', '--data', post, '/1.0/certificates')) as {
    readonly metadata: Operation;
  };
  const { secret, fingerprint, addresses } = metadata.metadata as { secret: string; fingerprint: string; addresses: string[] };
  const token = { client_name: 'guest', fingerprint, addresses, secret, expires_at: '0001-01-01T00:00:00Z' };
  return Buffer.from(JSON.stringify(token)).toString('base64');
}

const redeem = (member: number, by: Client, token: string): Promise<number> =>
  ask(member, by, 'POST', '/1.0/certificates', { type: 'client', trust_token: token });
const isTrustedAt = async (member: number, by: Client): Promise<boolean> => (await ask(member, by, 'GET', '/1.0/instances')) === 200;

test('a token of one member is good at every other, once in all of them', async () => {
  for (const member of [1, 2, 3]) {
    const token = issue((member % 3) + 1);
    const guest = client(`guest-${member}`);
    expect(await redeem(member, guest, token)).toBe(201);
    for (const other of [1, 2, 3]) {
      await until(() => isTrustedAt(other, guest), 10_000, `m${other} to know the client`);
      expect(await redeem(other, client('thief'), token)).toBe(403);
    }
  }
}, 60_000);

test('a token of another server is not shown to this one', () => {
  const token = JSON.parse(Buffer.from(issue(1), 'base64').toString()) as object;
  const forged = Buffer.from(JSON.stringify({ ...token, fingerprint: 'f'.repeat(64) })).toString('base64');
  expect(cluster.refused(2, 'remote', 'add', 'forged', forged)).toContain('Certificate fingerprint mismatch');
});

test('a token outlives the leader, and is not good again once its certificate was removed', async () => {
  const token = issue(1);
  await cluster.member(1).crash();
  const guest = client('late');
  await until(async () => (await redeem(2, guest, token)) === 201, 30_000, 'the others to go on without the leader');
  await until(() => isTrustedAt(3, guest), 10_000, 'm3 to know the client');
  const fingerprint = new X509Certificate(guest.certificate).fingerprint256.replaceAll(':', '').toLowerCase();
  cluster.ok(3, 'config', 'trust', 'remove', fingerprint);
  for (const member of [2, 3]) {
    await until(async () => !(await isTrustedAt(member, guest)), 10_000, `m${member} to forget the client`);
    expect(await redeem(member, guest, token)).toBe(403);
  }
}, 90_000);
