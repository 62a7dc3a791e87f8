import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { ProjectState } from '@incus/api/projects/project.js';
import type { StoragePool } from '@incus/api/storage/storage-pool.js';
import { type Answer, DaemonSlice } from '../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  for (const name of ['pool', 'small']) await slice.ok('POST', '/1.0/storage-pools', { name, driver: 'dir' });
});
afterAll(() => slice.dispose());

let count = 0;
/** A project whose default profile has a root disk. */
async function project(config: Readonly<Record<string, string>> = {}, profile: Readonly<Record<string, string>> = {}): Promise<string> {
  const name = `p${count++}`;
  await slice.ok('POST', '/1.0/projects', { name });
  const devices = { root: { type: 'disk', path: '/', pool: 'pool', size: '100MiB' } };
  await slice.ok('PUT', `/1.0/profiles/default?project=${name}`, { devices, config: profile });
  if (Object.keys(config).length > 0) await set(name, config);
  return name;
}
const set = (name: string, config: Readonly<Record<string, string>>): Promise<never> =>
  slice.ok('PATCH', `/1.0/projects/${name}`, { config });
const refusal = async (answer: Promise<Answer>): Promise<string> => {
  const got = await answer;
  if (got.status === 202) return slice.outcome(got);
  return got.status < 300 ? '' : `${got.status} ${got.error}`;
};
const make = (where: string, name: string, more: object = {}): Promise<Answer> =>
  slice.ask('POST', `/1.0/instances?project=${where}`, { name, source: { type: 'none' }, ...more });
const made = async (answer: Promise<Answer>): Promise<void> => expect(await refusal(answer)).toBe('');
const volume = (where: string, pool: string, name: string, size: string): Promise<Answer> =>
  slice.ask('POST', `/1.0/storage-pools/${pool}/volumes?project=${where}`, { name, type: 'custom', config: { size } });

describe('limits', () => {
  test('of counts hold for new instances and for copies, and cannot go below what is there', async () => {
    const where = await project({ 'limits.containers': '1' });
    await made(make(where, 'c1'));
    expect(await refusal(make(where, 'c2'))).toContain(
      '400 Failed checking if instance creation allowed: Reached maximum number of instances of type',
    );
    expect(await refusal(make(where, 'c2', { source: { type: 'copy', source: 'c1' } }))).toContain('Reached maximum number');
    expect(await refusal(slice.ask('PATCH', `/1.0/projects/${where}`, { config: { 'limits.instances': '0' } }))).toContain(
      '"limits.instances" is too low: there currently are 1 total instances',
    );
    await set(where, { 'limits.containers': '', 'limits.instances': '2' });
    await made(make(where, 'c2'));
    expect(await refusal(make(where, 'c3'))).toContain(`Reached maximum number of instances in project "${where}"`);
  });

  test('of sums hold for instances, profiles, snapshots that are brought back and what projects are set to', async () => {
    const where = await project({}, { 'limits.memory': '1GiB' });
    await made(make(where, 'c1'));
    await made(make(where, 'c2', { config: { 'limits.memory': '2GiB' } }));
    await made(slice.ask('POST', `/1.0/instances/c2/snapshots?project=${where}`, { name: 's' }));
    await made(slice.ask('PATCH', `/1.0/instances/c2?project=${where}`, { config: { 'limits.memory': '1GiB' } }));
    const low = slice.ask('PATCH', `/1.0/projects/${where}`, { config: { 'limits.memory': '1GiB' } });
    expect(await refusal(low)).toBe('400 "limits.memory" is too low: current total is "2.0GiB"');
    await set(where, { 'limits.memory': '2GiB' });
    const reached = `Reached maximum aggregate value "2GiB" for "limits.memory" in project "${where}"`;
    const ways: readonly Promise<Answer>[] = [
      make(where, 'c3'),
      slice.ask('PATCH', `/1.0/instances/c2?project=${where}`, { config: { 'limits.memory': '2GiB' } }),
      slice.ask('PATCH', `/1.0/profiles/default?project=${where}`, { config: { 'limits.memory': '2GiB' } }),
      slice.ask('PUT', `/1.0/instances/c2?project=${where}`, { restore: 's' }),
    ];
    for (const way of ways) expect(await refusal(way)).toContain(reached);
    const unset = slice.ask('PUT', `/1.0/profiles/default?project=${where}`, {
      devices: { root: { type: 'disk', path: '/', pool: 'pool' } },
    });
    expect(await refusal(unset)).toContain(`Instance "c1" in project "${where}" has no "limits.memory" config`);
    const share = slice.ask('PATCH', `/1.0/instances/c2?project=${where}`, { config: { 'limits.memory': '10%' } });
    expect(await refusal(share)).toContain("Value can't be a percentage");
    const c2: { readonly config: Record<string, string> } = await slice.ok('GET', `/1.0/instances/c2?project=${where}`);
    expect(c2.config['limits.memory']).toBe('1GiB');
  });

  test('pinned processors do not go together with a limit of them', async () => {
    const where = await project({}, { 'limits.cpu': '0,1' });
    await made(make(where, 'c1'));
    expect(await refusal(slice.ask('PATCH', `/1.0/projects/${where}`, { config: { 'limits.cpu': '4' } }))).toContain("can't be pinned");
  });

  test('a CPU topology counts as the product of its fields', async () => {
    const where = await project({ 'limits.cpu': '7' }, { 'limits.cpu': '1' });
    const vm = (limit: string) => {
      const post = { name: 'v1', type: 'virtual-machine', source: { type: 'none' }, config: { 'limits.cpu': limit } };
      return slice.ask('POST', `/1.0/instances?project=${where}`, post);
    };
    expect(await refusal(vm('sockets=2,cores=2,threads=2'))).toContain('Reached maximum aggregate value');
    await made(vm('sockets=2,cores=3'));
  });

  test('of disk count volumes and root disks, of one pool alone where it has its own', async () => {
    const where = await project({ 'limits.disk': '300MiB', 'limits.disk.pool.small': '10MiB' });
    await made(make(where, 'c1'));
    expect((await volume(where, 'pool', 'big', '250MiB')).error).toContain('Reached maximum aggregate value "300MiB" for "limits.disk"');
    expect((await volume(where, 'small', 'v', '11MiB')).error).toContain('for "limits.disk.pool.small"');
    expect((await volume(where, 'small', 'v', '')).error).toContain('has no "size" config set');
    await made(volume(where, 'small', 'v', '10MiB'));
    const grow = await slice.ask('PATCH', `/1.0/storage-pools/small/volumes/custom/v?project=${where}`, { config: { size: '20MiB' } });
    expect([grow.status, grow.error]).toEqual([400, expect.stringContaining('Failed checking if volume update allowed')]);
    const root = { root: { type: 'disk', path: '/', pool: 'pool', size: '291MiB' } };
    expect(await refusal(slice.ask('PATCH', `/1.0/instances/c1?project=${where}`, { devices: root }))).toContain('"limits.disk"');
    const state: ProjectState = await slice.ok('GET', `/1.0/projects/${where}/state`);
    const MiB = 1024 ** 2;
    expect(state.resources).toMatchObject({
      disk: { Limit: 300 * MiB, Usage: 110 * MiB },
      'disk.small': { Limit: 10 * MiB, Usage: 10 * MiB },
      instances: { Limit: -1, Usage: 1 },
    });
  });

  test('of nothing hide a pool', async () => {
    const where = await project({ 'limits.disk.pool.small': '0' });
    const pools: StoragePool[] = await slice.ok('GET', `/1.0/storage-pools?recursion=1&project=${where}`);
    expect(pools.map(({ name }) => name)).toEqual(['pool']);
    expect((await slice.ask('GET', `/1.0/storage-pools/small?project=${where}`)).status).toBe(404);
  });

  test('hold through profiles of the default project, too', async () => {
    await slice.ok('POST', '/1.0/projects', { name: 'guest', config: { 'features.profiles': 'false' } });
    const devices = { root: { type: 'disk', path: '/', pool: 'pool' } };
    await slice.ok('POST', '/1.0/profiles', { name: 'shared', devices, config: { 'limits.cpu': '1' } });
    await made(make('guest', 'c1', { profiles: ['shared'] }));
    await set('guest', { 'limits.cpu': '1' });
    const answer = await slice.ask('PATCH', '/1.0/profiles/shared', { config: { 'limits.cpu': '2' } });
    expect([answer.status, answer.error]).toEqual([400, expect.stringContaining('in project "guest"')]);
  });
});

describe('restrictions', () => {
  test('are what a restricted project says, or the strict default, for profiles and instances alike', async () => {
    const where = await project({ restricted: 'true' });
    await made(make(where, 'c1'));
    const disk = { type: 'disk', source: '/srv', path: '/mnt' };
    const forbidden: readonly (readonly [object, string])[] = [
      [{ config: { 'security.nesting': 'true' } }, 'Container nesting is forbidden'],
      [{ config: { 'security.privileged': 'true' } }, 'Privileged containers are forbidden'],
      [{ config: { 'raw.idmap': 'both 0 0' } }, 'Use of low-level "raw.idmap" element 0'],
      [{ config: { 'raw.lxc': 'lxc.x=y' } }, 'Use of low-level config "raw.lxc"'],
      [{ devices: { n: { type: 'nic', nictype: 'p2p' } } }, 'Only managed network devices are allowed'],
      [{ devices: { d: disk } }, 'Attaching disks not backed by a pool is forbidden'],
    ];
    for (const [parts, reason] of forbidden) {
      expect(await refusal(make(where, 'c2', parts))).toContain(reason);
      expect(await refusal(slice.ask('PATCH', `/1.0/instances/c1?project=${where}`, parts))).toContain(reason);
      expect(await refusal(slice.ask('PATCH', `/1.0/profiles/default?project=${where}`, parts))).toContain(reason);
      expect(await refusal(slice.ask('POST', `/1.0/profiles?project=${where}`, { name: 'x', ...parts }))).toContain(reason);
      expect(await refusal(make(where, 'c2', { source: { type: 'copy', source: 'c1' }, ...parts }))).toContain(reason);
    }
    const allow = { 'restricted.devices.disk': 'allow', 'restricted.devices.disk.paths': '/srv,/data' };
    await set(where, { 'restricted.containers.nesting': 'allow', 'restricted.idmap.uid': '0-10', 'restricted.idmap.gid': '0', ...allow });
    await made(
      slice.ask('PATCH', `/1.0/instances/c1?project=${where}`, { config: { 'security.nesting': 'true', 'raw.idmap': 'both 0 0' } }),
    );
    expect(await refusal(slice.ask('PATCH', `/1.0/instances/c1?project=${where}`, { config: { 'raw.idmap': 'gid 1 1' } }))).toContain(
      'element 0',
    );
    for (const source of ['/srv/../etc', '/srvx', '/']) {
      expect(await refusal(make(where, 'c2', { devices: { d: { ...disk, source } } }))).toContain(
        `Disk source path "${source}" not allowed`,
      );
    }
    const back = await slice.ask('PATCH', `/1.0/projects/${where}`, { config: { 'restricted.containers.nesting': 'block' } });
    expect([back.status, back.error]).toEqual([
      400,
      expect.stringContaining('Conflict detected when changing "restricted.containers.nesting"'),
    ]);
  });

  test('leave the daemon its own notes', async () => {
    const where = await project({ restricted: 'true' });
    expect(await refusal(make(where, 'c1', { config: { 'volatile.idmap.next': '[]' } }))).toContain(
      'Setting "volatile.idmap.next" on container "c1"',
    );
    await made(make(where, 'c1'));
    const uuid = slice.ask('PATCH', `/1.0/instances/c1?project=${where}`, {
      config: { 'volatile.uuid': '0eb5a3fa-1111-4222-8333-123456789abc' },
    });
    expect(await refusal(uuid)).toContain('Changing "volatile.uuid" on container "c1"');
    await set(where, { 'restricted.containers.lowlevel': 'allow' });
    await made(
      slice.ask('PATCH', `/1.0/instances/c1?project=${where}`, { config: { 'volatile.uuid': '0eb5a3fa-1111-4222-8333-123456789abc' } }),
    );
  });

  test('can begin while something breaks them, which then has to end before anything else is written', async () => {
    const where = await project({}, { 'security.privileged': 'true' });
    await set(where, { restricted: 'true' });
    expect(await refusal(make(where, 'c1'))).toContain('Privileged containers are forbidden');
    const other = await slice.ask('PATCH', `/1.0/projects/${where}`, { config: { 'restricted.devices.nic': 'allow' } });
    expect([other.status, other.error]).toEqual([400, expect.stringContaining('Privileged containers are forbidden')]);
    await slice.ok('PATCH', `/1.0/profiles/default?project=${where}`, { config: { 'security.privileged': 'false' } });
    await made(make(where, 'c1'));
  });

  test('forbid snapshots and backups unless they are allowed', async () => {
    const where = await project();
    await made(make(where, 'c1'));
    await made(volume(where, 'pool', 'v', '1MiB'));
    await set(where, { restricted: 'true' });
    const path = `/1.0/instances/c1`;
    const custom = '/1.0/storage-pools/pool/volumes/custom/v';
    const snapshots = [path, custom].map((of) => slice.ask('POST', `${of}/snapshots?project=${where}`, { name: 's' }));
    for (const answer of snapshots) expect(await refusal(answer)).toContain(`Project "${where}" doesn't allow for snapshot creation`);
    expect(await refusal(slice.ask('POST', `${path}/backups?project=${where}`, { name: 'b' }))).toContain(
      "doesn't allow for backup creation",
    );
    await set(where, { 'restricted.snapshots': 'allow' });
    await made(slice.ask('POST', `${path}/snapshots?project=${where}`, { name: 's' }));
  });
});
