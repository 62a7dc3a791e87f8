/** Content that a user or another server chose, through the whole daemon and client. Needs root. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage } from '../fixtures/images/images.js';

jest.setTimeout(120_000);

let work: string;
let daemon: TestDaemon;
const inVolume = (volume: string, file: string): string => join(daemon.dir, 'storage-pools/p', volume, file);
const plantNode = (path: string): void => void execFileSync('mknod', [path, 'c', '1', '5']);

beforeAll(async () => {
  work = mkdtempSync(join(tmpdir(), 'incus-ts-content-'));
  const image = await busyboxImage(join(work, 'image'), { compression: 'gz' });
  daemon = await TestDaemon.start({ name: 'content' });
  daemon.ok(['storage', 'create', 'p', 'dir']);
  daemon.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=p']);
  daemon.ok(['image', 'import', image.metadataPath, '--alias', 'bb']);
  daemon.ok(['project', 'create', 'team', '-c', 'restricted=true', '-c', 'features.images=false']);
  daemon.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=p', '--project', 'team']);
});

afterAll(async () => {
  await daemon.dispose();
  rmSync(work, { recursive: true, force: true });
});

test('a copy into a restricted project loses its device nodes, with a warning', () => {
  daemon.ok(['create', 'bb', 'a']);
  plantNode(inVolume('containers/a', 'rootfs/node'));
  daemon.ok(['copy', 'a', 'kept']);
  daemon.ok(['copy', 'a', 'a', '--target-project', 'team']);
  expect(['kept', 'team_a'].map((name) => existsSync(inVolume(`containers/${name}`, 'rootfs/node')))).toEqual([true, false]);
  expect(daemon.log).toMatch(/Removed 1 device node from container .+a.+ in project .+team.+rootfs\/node/);
  expect(daemon.ok(['warning', 'list', '-f', 'csv'])).toContain('Device nodes were removed');
});

test.each([true, false])('a backup restores device nodes only in a privileged container (privileged: %s)', (privileged) => {
  const name = `b-${privileged}`;
  daemon.ok(['create', 'bb', name, '-c', `security.privileged=${privileged}`]);
  plantNode(inVolume(`containers/${name}`, 'rootfs/node'));
  daemon.ok(['export', name, join(work, `${name}.tar.gz`)]);
  daemon.ok(['import', join(work, `${name}.tar.gz`), `${name}2`]);
  expect(existsSync(inVolume(`containers/${name}2`, 'rootfs/node'))).toBe(privileged);
});

test('a privileged container mounts a custom volume at its start, and a shifted directory while it runs', () => {
  daemon.ok(['storage', 'volume', 'create', 'p', 'plain']);
  daemon.ok(['create', 'bb', 'trusted', '-c', 'security.privileged=true']);
  daemon.ok(['storage', 'volume', 'attach', 'p', 'plain', 'trusted', '/data']);
  daemon.ok(['start', 'trusted']);
  daemon.ok(['config', 'device', 'add', 'trusted', 'work', 'disk', `source=${work}`, 'path=/work', 'shift=true']);
  expect(daemon.ok(['exec', 'trusted', '--', 'stat', '-c', '%u', '/data', '/work']).trim()).toBe('0\n0');
  daemon.ok(['delete', '--force', 'trusted']);
});

test('volumes of the default project lose their device nodes once a restricted project shares them', () => {
  daemon.ok(['storage', 'volume', 'create', 'p', 'v']);
  plantNode(inVolume('custom/default_v', 'node'));
  daemon.ok(['storage', 'volume', 'copy', 'p/v', 'p/before']);
  daemon.ok(['project', 'create', 'sharing', '-c', 'restricted=true', '-c', 'features.storage.volumes=false']);
  daemon.ok(['storage', 'volume', 'copy', 'p/v', 'p/after']);
  expect(['before', 'after'].map((name) => existsSync(inVolume(`custom/default_${name}`, 'node')))).toEqual([true, false]);
});

test('a link that is already in a volume stops start, publish and restore', () => {
  daemon.ok(['create', 'bb', 'c']);
  const metadata = inVolume('containers/c', 'metadata.yaml');
  writeFileSync(join(work, 'host.yaml'), readFileSync(metadata));
  rmSync(metadata);
  symlinkSync(join(work, 'host.yaml'), metadata);
  daemon.ok(['snapshot', 'create', 'c', 's']);
  for (const command of ['start c', 'publish c', 'publish c/s', 'snapshot restore c s'])
    expect(daemon.incus(command.split(' ')).stderr).toContain('"metadata.yaml" is a symbolic link');
});

test('image export keeps a file with different content, and replaces one with the same image', () => {
  const target = join(mkdtempSync(join(work, 'export-')), 'saved');
  const fingerprint = daemon.ok(['config', 'get', 'c', 'volatile.base_image']).trim();
  for (let round = 0; round < 2; round++) daemon.ok(['image', 'export', fingerprint, target], { client: 'ours' });
  writeFileSync(`${target}.tar.gz`, 'mine');
  expect(daemon.incus(['image', 'export', fingerprint, target], { client: 'ours' }).stderr).toContain('already exists');
  expect(readFileSync(`${target}.tar.gz`, 'utf8')).toBe('mine');
});

test.each([
  ['the target of an alias', { target: '../chosen', filename: 'image.tar' }],
  ['a file name', { target: createHash('sha256').update('image').digest('hex'), filename: '../chosen' }],
])('image export stays in its directory, whatever the server gives as %s', async (_what, { target, filename }) => {
  const place = mkdtempSync(join(work, 'export-'));
  mkdirSync(join(place, 'out'));
  writeFileSync(join(place, 'chosen'), 'mine');
  const asked: string[] = [];
  const server = createServer((request, response) => {
    asked.push(request.url ?? '');
    if (request.url?.includes('/export') === true) response.setHeader('content-disposition', `inline;filename=${filename}`).end('image');
    else response.end(JSON.stringify({ type: 'sync', status_code: 200, metadata: { target, api_extensions: [], auth: 'trusted' } }));
  });
  await once(server.listen(join(place, 'unix.socket')), 'listening');
  try {
    expect(await TestDaemon.at(place).incusInBackground(['image', 'export', 'alias', join(place, 'out')])).toBe(1);
  } finally {
    server.close();
  }
  expect(asked.at(-1)).toContain('/export');
  expect([readFileSync(join(place, 'chosen'), 'utf8'), readdirSync(join(place, 'out'))]).toEqual(['mine', []]);
});

test('exported instances, volumes and images have mode 600', () => {
  const place = mkdtempSync(join(work, 'modes-'));
  daemon.ok(['create', '--empty', 'exported']);
  daemon.ok(['storage', 'volume', 'create', 'p', 'exported']);
  daemon.ok(['export', 'exported', join(place, 'instance.tar.gz')], { client: 'ours' });
  daemon.ok(['storage', 'volume', 'export', 'p', 'exported', join(place, 'volume.tar.gz')], { client: 'ours' });
  daemon.ok(['image', 'export', 'bb', place], { client: 'ours' });
  expect(readdirSync(place).map((name) => statSync(join(place, name)).mode & 0o777)).toEqual([0o600, 0o600, 0o600]);
});
