import { request } from 'node:http';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import type { InstanceSnapshot } from '@incus/api/instances/instance-snapshot.js';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

/** Every kind of copy gets its own UUID and MAC addresses, so it can run beside its source. */

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.ok('POST', '/1.0/storage-pools', { name: 'pool', driver: 'dir' });
  await slice.ok('POST', '/1.0/networks', { name: 'br', config: { 'ipv4.address': '10.9.7.1/24', 'ipv6.address': 'none' } });
  await slice.ok('PUT', '/1.0/profiles/default', {
    devices: { root: { type: 'disk', path: '/', pool: 'pool' }, eth0: { type: 'nic', network: 'br' } },
  });
  await done(slice.ask('POST', '/1.0/instances', { name: 'source', source: { type: 'none' } }));
  await state('source', 'start');
  await done(slice.ask('POST', '/1.0/instances/source/snapshots', { name: 's' }));
  await done(slice.ask('POST', '/1.0/instances', { name: 'copy', source: { type: 'copy', source: 'source' } }));
});
afterAll(() => slice.dispose());

const done = async (answer: Promise<Answer>): Promise<void> => expect(await slice.outcome(await answer)).toBe('');
const state = (name: string, action: string): Promise<void> =>
  done(slice.ask('PUT', `/1.0/instances/${name}/state`, { action, force: true }));
const get = (name: string): Promise<Instance> => slice.ok('GET', `/1.0/instances/${name}`);
const KEYS = ['volatile.uuid', 'volatile.eth0.hwaddr', 'volatile.cloud-init.instance-id'] as const;
const identity = async (name: string): Promise<(string | undefined)[]> => {
  const { config } = await get(name);
  return KEYS.map((key) => config[key]);
};
async function runsBesideSource(name: string): Promise<void> {
  const [own, others] = [await identity(name), await identity('source')];
  expect(own.filter((value) => value === undefined || others.includes(value))).toEqual([]);
  await state(name, 'start');
  await state(name, 'stop');
}

test('a refreshed copy keeps its identity, even if the client sends that of the source', async () => {
  const before = await identity('copy');
  const source = await get('source');
  expect(source.config['volatile.eth0.host_name']).toBeDefined();
  await done(slice.ask('POST', '/1.0/instances', { ...source, name: 'copy', source: { type: 'copy', source: 'source', refresh: true } }));
  // As the stock client does after the files are there.
  await done(slice.ask('PUT', '/1.0/instances/copy', source));
  expect(await identity('copy')).toEqual(before);
  expect((await get('copy')).config['volatile.eth0.host_name']).toBeUndefined();
  await runsBesideSource('copy');
});

test('a refresh that creates the copy gives it a new identity', async () => {
  const { config } = await get('source');
  await done(slice.ask('POST', '/1.0/instances', { name: 'new', config, source: { type: 'copy', source: 'source', refresh: true } }));
  await runsBesideSource('new');
});

test('a copy keeps its identity when it is restored to a snapshot taken of its source', async () => {
  const before = await identity('copy');
  const snapshot = (await slice.ok('GET', '/1.0/instances/copy/snapshots/s')) as InstanceSnapshot;
  expect(KEYS.map((key) => snapshot.config[key])).toEqual(before);
  await done(slice.ask('PUT', '/1.0/instances/copy', { ...(await get('copy')), restore: 's' }));
  expect(await identity('copy')).toEqual(before);
  await runsBesideSource('copy');
});

test('an instance keeps its identity when it is restored, or imported from a backup while the original does not exist', async () => {
  const before = await identity('source');
  await done(slice.ask('PUT', '/1.0/instances/source', { restore: 's' }));
  expect(await identity('source')).toEqual(before);
  await done(slice.ask('POST', '/1.0/instances/source/backups', { name: 'b' }));
  const file = await download('/1.0/instances/source/backups/b/export');
  await done(upload(file, 'beside'));
  await runsBesideSource('beside');
  await state('source', 'stop');
  await done(slice.ask('DELETE', '/1.0/instances/source'));
  await done(upload(file, 'source'));
  expect(await identity('source')).toEqual(before);
});

const download = async (path: string): Promise<Buffer> => (await send('GET', path)).body;
async function upload(content: Buffer, name: string): Promise<Answer> {
  const headers = { 'content-type': 'application/octet-stream', 'x-incus-name': name };
  const { status, body } = await send('POST', '/1.0/instances', { headers, content });
  return { ...(JSON.parse(body.toString()) as Answer), status };
}

function send(
  method: string,
  path: string,
  { headers = {}, content }: { readonly headers?: Readonly<Record<string, string>>; readonly content?: Buffer } = {},
): Promise<{ readonly status: number; readonly body: Buffer }> {
  return new Promise((resolve, reject) => {
    const options = { socketPath: join(slice.dir, 'unix.socket'), method, path, headers, agent: false as const };
    const sent = request(options, (response) => {
      const chunks: Buffer[] = [];
      response.on('data', (chunk: Buffer) => chunks.push(chunk));
      response.on('end', () => resolve({ status: response.statusCode ?? 0, body: Buffer.concat(chunks) }));
    });
    sent.on('error', reject);
    sent.end(content);
  });
}
