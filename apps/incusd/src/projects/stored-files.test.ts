/** Images, exports and uploads against `limits.disk`. */
import { once } from 'node:events';
import { readdirSync, statSync } from 'node:fs';
import { type ClientRequest, request } from 'node:http';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { ProjectState } from '@incus/api/projects/project.js';
import { type Project, World } from '../../../../test/fixtures/admission/world.js';
import { confirmed } from '../../../../test/fixtures/confirmed-time.js';
import { sha256, unified } from '../../../../test/fixtures/images-slice.js';
import { until } from '../../../../test/fixtures/until.js';
import { DiskClaims } from '../storage/core/disk-claims.js';
import { ExportSweeper } from '../storage/exports/export-sweeper.js';

const MIB = 1024 * 1024;
const UPLOAD = { 'content-type': 'application/octet-stream' };
const ISO = { ...UPLOAD, 'x-incus-type': 'iso', 'x-incus-name': 'cd' };
const VOLUMES = 'storage-pools/pool/volumes/custom';
const FULL = /Reached maximum aggregate value "\w+" for "limits.disk"/;

let world: World;
beforeAll(async () => void (world = await World.start()), 60_000);
afterAll(() => world.slice.dispose());

const limited = (size: string): Promise<Project> => world.project({ 'limits.disk': size });
const imageOf = (letter: string): Buffer => unified(letter.repeat(3 * MIB));
const sql = (query: string): Promise<never> => world.slice.ok('POST', '/internal/sql', { database: 'global', query });

async function usage({ name }: Project, resource: string): Promise<number | undefined> {
  return (await world.slice.ok<ProjectState>('GET', `/1.0/projects/${name}/state`)).resources[resource]?.Usage;
}

function bytesLeft({ name }: Project): number | undefined {
  const claim = world.slice.get(DiskClaims).open(name);
  claim.release();
  return claim.bytesLeft;
}

/** Sends so many bytes of an upload, and leaves it open. */
function beginUpload(project: Project, path: string, headers: Record<string, string>, bytes: number): ClientRequest {
  const socketPath = join(world.slice.dir, 'unix.socket');
  const call = request({ socketPath, agent: false, method: 'POST', path: `/1.0/${path}?project=${project.name}`, headers });
  call.on('error', () => undefined).write(Buffer.alloc(bytes, 'x'));
  return call;
}

test('stored images count, for images and for volumes, until they are deleted', async () => {
  const project = await limited('4MiB');
  const first = imageOf('a');
  await project.must('POST', 'images', first, UPLOAD);
  expect([await usage(project, 'disk'), await usage(project, 'disk.stored images')]).toEqual([first.length, first.length]);
  expect(await project.attempt('POST', 'images', imageOf('b'), UPLOAD)).toMatch(FULL);
  expect(await project.attempt('POST', VOLUMES, { name: 'v', config: { size: '2MiB' } })).toContain('images and backups take 3.0MiB');
  await project.must('DELETE', `images/${sha256(first)}`);
  expect(await project.attempt('POST', 'images', imageOf('b'), UPLOAD)).toBe('');
});

test('a copy from a different project counts too', async () => {
  const [project, other] = [await limited('2MiB'), await world.project()];
  await other.must('POST', 'images', imageOf('c'), UPLOAD);
  const source = { type: 'image', fingerprint: sha256(imageOf('c')), project: other.name };
  expect(await project.attempt('POST', 'images', { source })).toMatch(FULL);
});

test.each([
  ['an ISO', VOLUMES, ISO],
  ['a disk or the backup of a volume', VOLUMES, UPLOAD],
  ['the backup of an instance', 'instances', UPLOAD],
  ['the backup of a bucket', 'storage-pools/pool/buckets', UPLOAD],
])('the upload of %s is refused before its end, and leaves no file', async (_, path, headers) => {
  const project = await limited('2MiB');
  const call = beginUpload(project, path, headers, 4 * MIB);
  const [reply] = await once(call, 'response');
  expect(JSON.parse(String((await once(reply, 'data'))[0])).error).toMatch(FULL);
  call.destroy();
  expect(readdirSync(join(world.slice.dir, 'backups')).filter((name) => name.startsWith('incus_'))).toEqual([]);
  expect(bytesLeft(project)).toBe(2 * MIB);
});

test('uploads that run at the same time share the room, and one that breaks off returns its part', async () => {
  const project = await limited('4MiB');
  const calls = [beginUpload(project, VOLUMES, ISO, MIB), beginUpload(project, 'images', UPLOAD, 2 * MIB)];
  await until(() => bytesLeft(project) === MIB, 10_000, 'both uploads to count');
  expect(await project.attempt('POST', 'images', imageOf('d'), UPLOAD)).toMatch(FULL);
  for (const call of calls) call.destroy();
  await until(() => bytesLeft(project) === 4 * MIB, 10_000, 'the room to return');
  expect(await project.attempt('POST', 'images', imageOf('d'), UPLOAD)).toBe('');
});

test('an export of an earlier release is measured, and its project can then shrink but not grow', async () => {
  const project = await world.project();
  await project.must('POST', VOLUMES, { name: 'v', config: { size: '8MiB' } });
  await project.must('POST', `${VOLUMES}/v/backups`, { name: 'b', compression_algorithm: 'none' });
  await sql('UPDATE storage_volumes_backups SET size = NULL');
  await project.setRules({ 'limits.disk': '8MiB' });
  await world.slice.get(ExportSweeper).expire(confirmed(0));
  const { size } = statSync(join(world.slice.dir, 'backups/custom/pool', `${project.name}_v`, 'b'));
  expect([await usage(project, 'disk'), await usage(project, 'disk.stored backups')]).toEqual([8 * MIB + size, size]);
  expect(await project.attempt('PATCH', `${VOLUMES}/v`, { config: { 'user.a': 'b' } })).toBe('');
  expect(await project.attempt('POST', `${VOLUMES}/v/backups`, { name: 'c' })).toMatch(FULL);
  await project.must('DELETE', `${VOLUMES}/v/backups/b`);
  expect(await usage(project, 'disk')).toBe(8 * MIB);
});
