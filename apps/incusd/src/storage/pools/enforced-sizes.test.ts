import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { withoutSubvolumes } from '../../instances/spec/denied-subvolumes.js';

jest.setTimeout(60_000);

const BOUND = { restricted: 'true', 'limits.disk': '1GiB' };
const devices = { root: { type: 'disk', path: '/', pool: 'pool', size: '10MiB' } };

let slice: DaemonSlice;

beforeAll(async () => {
  slice = await DaemonSlice.start(undefined, { INCUS_FAKE_SIZES: '0' });
  await slice.addPool();
  await slice.listen();
});
afterAll(() => slice.dispose());

async function refusal(method: 'POST' | 'PATCH', url: string, body: unknown): Promise<string> {
  const answer = await slice.ask(method, url, body);
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
}

const container = (project: string, name: string): Promise<string> =>
  refusal('POST', `/1.0/instances?project=${project}`, { name, devices, source: { type: 'none' } });
const volume = (project: string, content_type: string): Promise<string> =>
  refusal('POST', `/1.0/storage-pools/pool/volumes/custom?project=${project}`, {
    name: content_type,
    content_type,
    config: { size: '8MiB' },
  });
const setKeys = (project: string, config: object): Promise<string> => refusal('PATCH', `/1.0/projects/${project}`, { config });

test('a restricted project with a disk quota gets only block volumes in a dir pool', async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'bound', config: BOUND });
  expect(await container('bound', 'web')).toContain('cannot hold for container "web"');
  expect(await volume('bound', 'filesystem')).toContain('or unset limits.disk');
  expect(await volume('bound', 'block')).toBe('');
});

test('neither the quota nor the restriction can come later, and no container moves in', async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'free', config: { 'limits.disk.pool.pool': '1GiB' } });
  expect(await container('free', 'web')).toBe('');
  expect(await setKeys('free', { restricted: 'true' })).toContain('"limits.disk.pool.pool" of restricted project "free" cannot hold');
  expect(await setKeys('free', { restricted: 'true', 'limits.disk.pool.pool': '' })).toBe('');
  expect(await setKeys('free', { 'limits.disk': '1GiB' })).toContain('cannot hold');
  expect(await refusal('POST', '/1.0/instances/web?project=free', { migration: true, project: 'bound' })).toContain('cannot hold');
});

test('what an earlier release has admitted stays usable', async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'old', config: { 'limits.disk': '1GiB' } });
  expect(await container('old', 'web')).toBe('');
  const query = "INSERT INTO projects_config (project_id, key, value) SELECT id, 'restricted', 'true' FROM projects WHERE name = 'old'";
  await slice.ok('POST', '/internal/sql', { database: 'global', query });
  expect(await refusal('POST', '/1.0/instances/web?project=old', { name: 'renamed' })).toBe('');
  expect(await setKeys('old', { 'limits.disk': '2GiB' })).toBe('');
  expect(await container('old', 'second')).toContain('cannot hold');
});

test('a share in a dir pool needs the choice of no disk quota', async () => {
  const post = { project: 'team', name: 'ann' };
  expect(await refusal('POST', '/1.0/x-shares', post)).toMatch(/with --storage .* with --disk none/);
  expect(await refusal('POST', '/1.0/x-shares', { ...post, config: { 'limits.disk': 'none' } })).toBe('');
  expect(await container('team', 'web')).toBe('');
});

test('beside a btrfs pool, the filter of a restricted container denies subvolumes before its own rules', async () => {
  const filterIn = (project: string): string | undefined =>
    slice.store.readNow((view) => withoutSubvolumes(view, project, { 'security.syscalls.deny': '[x86]' }))['security.syscalls.deny'];
  expect(filterIn('bound')).toBe('[x86]');
  await slice.store.transaction(async (tx) => void tx.run("UPDATE storage_pools SET driver = 'btrfs'"));
  expect([filterIn('bound'), filterIn('default')]).toEqual([expect.stringMatching(/^(ioctl errno .*\n){4}\[x86]$/), '[x86]']);
  await slice.store.transaction(async (tx) => void tx.run("UPDATE storage_pools SET driver = 'dir'"));
});
