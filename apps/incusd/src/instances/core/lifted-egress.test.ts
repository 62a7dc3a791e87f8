import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
const LIST = { 'egress.allow': 'a.test' };
const EMPTY = { 'egress.allow': '' };
const LOST = 'loses its egress list';

async function warningOf(method: 'POST' | 'PATCH', path: string, body: object, headers = {}): Promise<string> {
  const answer = await slice.ask(method, `/1.0/${path}`, body, headers);
  expect(answer.status === 202 ? await slice.outcome(answer) : answer.error).toBe('');
  const operation = answer.status === 202 ? await slice.ok<{ metadata: ConfigMap | null }>('GET', answer.operation) : undefined;
  return decodeURIComponent(String(answer.headers['x-incus-warning'] ?? '')) + (operation?.metadata?.['x_warning'] ?? '');
}

const create = (name: string, more: object): Promise<string> => warningOf('POST', 'instances', { name, source: { type: 'none' }, ...more });
const copy = (name: string, source: string, more = {}): Promise<string> => create(name, { source: { type: 'copy', source }, ...more });

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await slice.ok('POST', '/1.0/profiles', { name: 'closed', config: LIST });
});
afterAll(() => slice.dispose());

test('an empty list gives a warning, and no list gives none', async () => {
  expect(await create('plain', {})).toBe('');
  expect(await create('empty', { config: EMPTY })).toContain('egress.allow=none');
  expect(await warningOf('PATCH', 'instances/plain', { config: EMPTY })).toContain('egress.allow=none');
  for (const path of ['profiles', 'projects'])
    expect(await warningOf('POST', path, { name: 'empty', config: EMPTY })).toContain('An empty');
});

test('a copy warns only if it lacks the list of its source', async () => {
  await create('source', {});
  await warningOf('POST', 'instances/source/snapshots', { name: 'open' });
  await warningOf('PATCH', 'instances/source', { config: LIST });
  expect(await copy('same', 'source')).toBe('');
  expect(await copy('early', 'source/open')).toContain(LOST);
  expect(await copy('emptied', 'source', { config: EMPTY })).toContain(LOST);
});

test('an import warns if the profile has lost the list since the export', async () => {
  await warningOf('POST', 'profiles', { name: 'brief', config: LIST });
  await create('exported', { profiles: ['default', 'brief'] });
  await warningOf('POST', 'instances/exported/backups', { name: 'b' });
  const file = readFileSync(join(slice.dir, 'backups/instances/exported/b'));
  const importAs = (name: string): Promise<string> =>
    warningOf('POST', 'instances', file, { 'content-type': 'application/octet-stream', 'x-incus-name': name });
  expect(await importAs('limited')).toBe('');
  await warningOf('PATCH', 'profiles/brief', { config: EMPTY });
  expect(await importAs('open')).toContain(LOST);
});

test('an edit of an instance, its profile or its project warns if it lifts the list', async () => {
  await create('job', { profiles: ['default', 'closed'] });
  expect(await warningOf('PATCH', 'instances/job', { profiles: ['default'] })).toContain(LOST);
  expect(await warningOf('PATCH', 'profiles/closed', { config: EMPTY })).toContain(LOST);
  await warningOf('PATCH', 'projects/default', { config: LIST });
  expect(await warningOf('PATCH', 'projects/default', { config: EMPTY })).toContain(LOST);
});
