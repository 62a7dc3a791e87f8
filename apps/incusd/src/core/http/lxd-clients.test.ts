import { type IncomingHttpHeaders, request } from 'node:http';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

const VOLUME = '/1.0/storage-pools/pool/volumes/custom/v1';
const file = (path: string): string => `${VOLUME}/files?path=${path}`;

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.ok('POST', '/1.0/storage-pools', { name: 'pool', driver: 'dir' });
  await slice.ok('POST', '/1.0/storage-pools/pool/volumes/custom', { name: 'v1' });
});
afterAll(() => slice.dispose());

const factsOf = (path: string): Promise<IncomingHttpHeaders> =>
  new Promise((resolve, reject) => {
    const asked = request({ socketPath: join(slice.dir, 'unix.socket'), method: 'HEAD', path, agent: false }, ({ headers }) =>
      resolve(headers),
    );
    asked.once('error', reject).end();
  });

test('uploads mean the same with the headers of LXD', async () => {
  const push = async (path: string, content: string, headers: Readonly<Record<string, string>>): Promise<void> =>
    expect(await slice.ask('POST', file(path), Buffer.from(content), headers)).toMatchObject({ status: 200 });
  await push('/secret', 'a', { 'X-LXD-mode': '0600' });
  await push('/secret', 'b', { 'X-LXD-write': 'append' });
  await push('/folder', '', { 'X-LXD-type': 'directory', 'X-LXD-mode': '0750' });
  await push('/link', 'secret', { 'X-LXD-type': 'symlink' });
  await push('/both', '', { 'X-LXD-mode': '0777', 'X-Incus-mode': '0640' });
  const kinds = await Promise.all(
    ['/secret', '/folder', '/link', '/both'].map(async (path) => {
      const headers = await factsOf(file(path));
      return [headers['x-lxd-type'], headers['x-lxd-mode'], headers['content-length']];
    }),
  );
  expect(kinds).toEqual([
    ['file', '0600', '2'],
    ['directory', '0750', undefined],
    ['symlink', '0777', undefined],
    ['file', '0640', '0'],
  ]);
});
