import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { WebSocket } from 'ws';
import { sendDocument } from '@incus/drivers/storage/transport/channel.js';
import {
  encodeControl,
  encodeHeader,
  type MigratedSnapshot,
  type MigrationHeader,
} from '@incus/drivers/storage/transport/migration-messages.js';
import { DaemonSlice } from '../../../../../../test/fixtures/daemon-slice.js';
import { WebSocketChannel } from '../../../storage/migration/websocket-channel.js';
import { arrivingSnapshots } from './arriving-snapshots.js';

/** The source is not trusted: whatever it sends, the instance is created completely or not at all. */

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

interface Begun {
  readonly id: string;
  readonly control: WebSocket;
  readonly fs: WebSocket;
}

/** A target that waits for its source, and connections to it. */
async function begin(more: object = {}): Promise<Begun> {
  const source = { type: 'migration', mode: 'push', ...more };
  const answer = await slice.ask('POST', '/1.0/instances', { name: 'c1', source });
  expect(answer.status).toBe(202);
  const { id, metadata } = answer.metadata as { readonly id: string; readonly metadata: Readonly<Record<string, string>> };
  const open = (secret: string | undefined): Promise<WebSocket> =>
    new Promise((resolve, reject) => {
      const path = `/1.0/operations/${id}/websocket?secret=${secret}`;
      const socket = new WebSocket(`ws+unix://${join(slice.dir, 'unix.socket')}:${path}`);
      socket.once('open', () => resolve(socket));
      socket.once('error', reject);
    });
  return { id, control: await open(metadata['control']), fs: await open(metadata['fs']) };
}

async function outcome(id: string): Promise<string> {
  const answer = await slice.ask('GET', `/1.0/operations/${id}/wait`);
  return answer.error === '' ? ((answer.metadata as { err: string }).err ?? '') : answer.error;
}

const HEADER: MigrationHeader = {
  fs: 0,
  rsyncFeatures: ['xattrs'],
  isShifted: false,
  snapshotNames: [],
  snapshots: [],
  predump: false,
  indexHeaderVersion: 1,
};
const snapshot = (name: string, more: Partial<MigratedSnapshot> = {}): MigratedSnapshot => ({
  name,
  config: {},
  profiles: [],
  ephemeral: false,
  devices: {},
  architecture: 2,
  stateful: false,
  createdAtS: 1_700_000_000,
  lastUsedAtS: 0,
  expiresAtS: 0,
  ...more,
});

const residue = (): string[] => [
  ...readdirSync(join(slice.dir, 'containers')),
  ...['containers', 'containers-snapshots'].flatMap((folder) => readdirSync(join(slice.dir, 'storage-pools/pool', folder))),
  ...slice.local.journal.list().map((noted) => noted.name),
];

describe('an invalid migration', () => {
  beforeEach(() => expect(residue()).toEqual([]));

  const cases: Readonly<Record<string, (begun: Begun) => void | Promise<void>>> = {
    'a header of garbage': ({ control }) => control.send(Buffer.from('ffffffffff', 'hex')),
    'a header as text': ({ control }) => control.send('{}'),
    'an error instead of a header': ({ control }) => control.send(encodeControl({ success: false, message: 'no such thing' })),
    'an endless chatter': ({ control }) => {
      for (let count = 0; count < 100; count++) control.send(encodeHeader(HEADER));
    },
    'a snapshot that leads elsewhere': ({ control }) =>
      control.send(encodeHeader({ ...HEADER, snapshotNames: ['../../x'], snapshots: [snapshot('../../x')] })),
    'snapshots that contradict themselves': ({ control }) =>
      control.send(encodeHeader({ ...HEADER, snapshotNames: ['a', 'a'], snapshots: [snapshot('a'), snapshot('a')] })),
    'a snapshot with forbidden configuration': ({ control }) =>
      control.send(encodeHeader({ ...HEADER, snapshotNames: ['a'], snapshots: [snapshot('a', { config: { 'no.such.key': 'x' } })] })),
    'no type that we know': ({ control }) => control.send(encodeHeader({ ...HEADER, fs: 4 })),
    'an index of garbage': async ({ control, fs }) => {
      control.send(encodeHeader(HEADER));
      fs.send(Buffer.from('no json'));
      fs.send('');
    },
    'a volume of garbage': async ({ control, fs }) => {
      control.send(encodeHeader(HEADER));
      await sendDocument(new WebSocketChannel(fs), {});
      fs.send(Buffer.from('no volume'));
      fs.send('');
    },
    'a connection that ends in the middle': async ({ control, fs }) => {
      control.send(encodeHeader(HEADER));
      await sendDocument(new WebSocketChannel(fs), {});
      fs.send(Buffer.from('{"rootfs"'));
      fs.close();
    },
    'a source that gives up in the middle': async ({ control, fs }) => {
      control.send(encodeHeader(HEADER));
      await sendDocument(new WebSocketChannel(fs), {});
      control.send(encodeControl({ success: false, message: 'I cannot' }));
    },
  };
  for (const [what, misbehave] of Object.entries(cases)) {
    test(`is refused and leaves nothing: ${what}`, async () => {
      const begun = await begin();
      await misbehave(begun);
      expect(await outcome(begun.id)).toMatch(/^Error transferring instance data: Failed migration on target: ./);
      expect(residue()).toEqual([]);
      expect(await slice.ask('GET', '/1.0/instances/c1')).toMatchObject({ status: 404 });
    });
  }

  test('leaves the instance that it should refresh unchanged', async () => {
    const created = await slice.ask('POST', '/1.0/instances', { name: 'c1', source: { type: 'none' } });
    expect(await slice.outcome(created)).toBe('');
    expect(await slice.outcome(await slice.ask('POST', '/1.0/instances/c1/snapshots', { name: 'own' }))).toBe('');
    const begun = await begin({ refresh: true });
    begun.control.send(encodeHeader(HEADER));
    await sendDocument(new WebSocketChannel(begun.fs), {});
    begun.fs.send(Buffer.from('no volume'));
    begun.fs.send('');
    expect(await outcome(begun.id)).toContain('Failed migration on target');
    expect(readdirSync(join(slice.dir, 'storage-pools/pool/containers'))).toEqual(['c1']);
    expect(readdirSync(join(slice.dir, 'storage-pools/pool/containers/c1'))).toContain('rootfs');
    expect(await slice.ok('GET', '/1.0/instances/c1/snapshots')).toEqual(['/1.0/instances/c1/snapshots/own']);
    expect(readdirSync(join(slice.dir, 'storage-pools/pool/containers-snapshots/c1'))).toEqual(['own']);
    expect(slice.local.journal.list()).toEqual([]);
    await slice.ok('DELETE', '/1.0/instances/c1');
  });
});

test('the disk size that a source adds to the configuration of a snapshot is not stored', () => {
  const config = { 'limits.memory': '1GiB', size: '10737418240' };
  const [arrived] = arrivingSnapshots({ ...HEADER, snapshotNames: ['a'], snapshots: [snapshot('a', { config })] }, 'pool', {
    type: 'virtual-machine',
    projectConfig: {},
  });
  expect(arrived?.config).toEqual({ 'limits.memory': '1GiB' });
});

test('a target that cannot be dialled is refused at once', async () => {
  const ask = (source: object): Promise<{ readonly error: string }> =>
    slice.ask('POST', '/1.0/instances', { name: 'c1', source: { type: 'migration', mode: 'pull', ...source } });
  const secrets = { control: 'a', fs: 'b' };
  expect((await ask({ operation: 'https://127.0.0.1:1/1.0/operations/x' })).error).toContain('connection secret missing');
  expect((await ask({ operation: 'file:///etc/passwd', secrets })).error).toContain('operation URL');
  expect((await ask({ operation: 'https://127.0.0.1:1/1.0/operations/x', secrets, certificate: 'none' })).error).toContain('PEM');
  expect((await ask({ mode: 'carry' })).error).toContain('Mode "carry" not implemented');
});

test('a VM snapshot stays stateful, except in a restricted project, and that of a container never does', () => {
  const offer = { ...HEADER, snapshotNames: ['a'], snapshots: [snapshot('a', { stateful: true })] };
  const arrived = (restricted: string): unknown =>
    arrivingSnapshots(offer, 'pool', { type: 'virtual-machine', projectConfig: { restricted } });
  expect([arrived('false'), arrived('true')]).toMatchObject([[{ stateful: true }], [{ stateful: false }]]);
  expect(arrivingSnapshots(offer, 'pool', { type: 'container', projectConfig: {} })).toMatchObject([{ stateful: false }]);
});
