import { once } from 'node:events';
import { connect } from 'node:net';
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { expect, test } from '@jest/globals';
import type { LiveConnect, LiveOrder } from '../../capabilities/live-migration.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import type { QmpClient } from '../monitor/qmp-client.js';
import { nodeName } from '../options/qemu-names.js';
import { DiskMirrors } from './disk-mirror.js';

test('a target that dies between its greeting and the connection of QEMU does not leave QEMU waiting', async () => {
  const target = new PassThrough();
  target.write('NBDMAGIC');
  // QEMU answers `blockdev-add` only after the NBD handshake, and pauses the guest until then.
  const run = async (command: string, options?: { file: { server: { path: string } } }): Promise<unknown> => {
    if (command === 'blockdev-add') {
      await once(connect(`\0${options?.file.server.path}`).resume(), 'close');
      throw new Error('Unexpected end-of-file before all data were read');
    }
    if (!target.destroyed) await once(target.destroy(), 'close');
    return [{ 'node-name': nodeName('root'), image: { 'virtual-size': 512 } }];
  };
  const mirrors = new DiskMirrors({ run } as unknown as QmpClient, process.pid);
  const connectToTarget = (async () => target) as unknown as LiveConnect;
  await expect(mirrors.begin({} as VmSpec, connectToTarget, { disks: ['root'] } as unknown as LiveOrder)).rejects.toThrow('end-of-file');
}, 20_000);

test.each([
  ['QEMU is served', process.pid, 'served'],
  ['a different process is turned away', process.ppid, ''],
])('at the socket of a mirror, %s', async (_, qemuPid, expected) => {
  let heard: string | undefined;
  const run = async (command: string, options?: { file: { server: { path: string } } }): Promise<unknown> => {
    if (command !== 'blockdev-add') return [{ 'node-name': nodeName('root'), image: { 'virtual-size': 512 } }];
    heard = await text(connect(`\0${options?.file.server.path}`));
    throw new Error('enough');
  };
  const mirrors = new DiskMirrors({ run } as unknown as QmpClient, qemuPid);
  await expect(mirrors.mirror('root', (socket) => socket.end('served'), {} as LiveOrder)).rejects.toThrow('enough');
  expect(heard).toBe(expected);
});
