import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Cluster, ClusterMember } from '@incus/api/cluster/cluster.js';
import type { HostCheck } from '@incus/api/host/doctor.js';
import type { EndedOperation, Operation } from '@incus/api/server/operation.js';
import type { Warning } from '@incus/api/server/warning.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { freeClusterPort } from '../fixtures/free-port.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { until } from '../fixtures/until.js';
import { silenceHost } from '../fixtures/fence.js';

/** Two servers on fake drivers, and a witness with the real ones that cannot find LXC, QEMU or the network tools. */

const PATIENCE_MS = 60_000;
const OURS = { client: 'ours' } as const;
const AS_WITNESS = '  member_config:\n  - entity: member\n    key: role\n    value: witness\n';

const folder = mkdtempSync(join(tmpdir(), 'incus-ts-witness-'));
const source = join(folder, 'shared');
let m1: TestDaemon;
let m2: TestDaemon;
let witness: TestDaemon;

/** @returns A directory for PATH. */
function programsOfWitness(): string {
  const bin = join(folder, 'bin');
  mkdirSync(bin);
  const found = new Map(['/usr/bin', '/usr/sbin'].flatMap((dir) => readdirSync(dir).map((name) => [name, join(dir, name)] as const)));
  for (const [name, path] of found.set('node', process.execPath))
    if (!/^(lxc|qemu|dnsmasq|nft|new[ug]idmap)/.test(name)) symlinkSync(path, join(bin, name));
  return bin;
}

const get = <T>(on: TestDaemon, path: string): T => JSON.parse(on.ok(['query', path])) as T;
const tokenFor = (name: string, by: TestDaemon): string => by.ok(['cluster', 'add', name, '--quiet']).trim().split('\n').at(-1) ?? '';
const preseedFor = async (token: string, more: string): Promise<string> =>
  `cluster:\n  enabled: true\n  server_address: 127.0.0.1:${await freeClusterPort()}\n  cluster_token: ${token}\n${more}`;

function withRole(role: string, on: TestDaemon): string {
  const { status, stdout } = on.incus(['query', '/1.0/cluster/members?recursion=1']);
  const members = status === 0 ? (JSON.parse(stdout) as ClusterMember[]) : [];
  return members.flatMap(({ roles, server_name }) => (roles.includes(role) ? [server_name] : [])).join();
}
const leads = (name: string, on: TestDaemon): Promise<void> =>
  until(() => withRole('database-leader', on) === name, PATIENCE_MS, `${name} to lead`);

beforeAll(async () => {
  mkdirSync(source, { mode: 0o711 });
  m1 = await TestDaemon.start({ name: 'witnessed-1', flags: ['--fake'] });
  m2 = await TestDaemon.start({ name: 'witnessed-2', flags: ['--fake'] });
  witness = await TestDaemon.start({ name: 'witness', within: ['env', `PATH=${programsOfWitness()}`] });
  m1.ok(['config', 'set', 'core.https_address', `127.0.0.1:${await freeClusterPort()}`]);
  m1.ok(['cluster', 'enable', 'm1']);
  m1.ok(['storage', 'create', 'shared', 'dir', `source=${source}`, 'dir.shared=true']);
  m1.ok(['network', 'create', 'before', 'ipv6.address=none']);
  m1.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=shared']);
}, 300_000);

afterAll(async () => {
  await m1.dispose();
  for (const daemon of [m2, witness]) await daemon.discard();
  rmSync(folder, { recursive: true, force: true });
}, 120_000);

test('an empty host without LXC and QEMU joins as a witness by a preseed; a server with a pool cannot', async () => {
  const missing = get<HostCheck[]>(witness, '/1.0/x-doctor').filter(({ status }) => status !== 'ok');
  for (const text of [/LXC is not installed/, /qemu/i]) expect(missing.map(({ detail }) => detail).join()).toMatch(text);
  const input = await preseedFor(tokenFor('w', m1), AS_WITNESS);
  m2.ok(['storage', 'create', 'own', 'dir']);
  expect(m2.incus(['admin', 'init', '--preseed'], { input }).stderr).toContain(
    'A witness must be empty, and this server has the storage pool "own"',
  );
  m2.ok(['storage', 'delete', 'own']);
  witness.ok(['admin', 'init', '--preseed'], { input: await preseedFor(tokenFor('w', m1), AS_WITNESS) });
  expect(get(m1, '/1.0/cluster/members/w')).toMatchObject({ roles: expect.arrayContaining(['witness']), groups: [], status: 'Online' });
  witness.ok(['admin', 'doctor', '--strict'], OURS);
  expect(m1.incus(['cluster', 'remove', 'm1', '--force', '--yes']).stderr).toContain('only witnesses would remain');
}, 300_000);

test('the witness leads while the only server is stopped, and hands back to it', async () => {
  await m1.stop();
  await leads('w', witness);
  await m1.launch();
  await leads('m1', witness);
}, 300_000);

test('a server joins through the witness, and all three vote', async () => {
  expect(get<Cluster>(witness, '/1.0/cluster').member_config).toEqual(get<Cluster>(m1, '/1.0/cluster').member_config);
  const keys = `  member_config:\n  - entity: storage-pool\n    name: shared\n    key: source\n    value: ${source}\n`;
  m2.ok(['admin', 'init', '--preseed'], { input: await preseedFor(tokenFor('m2', witness), keys) });
  await until(() => withRole('database', m1) === 'm1,w,m2', PATIENCE_MS, 'three voters');
}, 300_000);

test('objects that are created through the witness are on the servers only', async () => {
  for (const member of ['m1', 'm2']) witness.ok(['storage', 'create', 'local', 'dir', '--target', member]);
  witness.ok(['storage', 'create', 'local', 'dir']);
  witness.ok(['network', 'create', 'after', 'ipv6.address=none']);
  witness.ok(['image', 'import', (await busyboxImage(join(folder, 'image'))).metadataPath, '--alias', 'bb']);
  for (const name of ['c1', 'c2', 'c3']) witness.ok(['create', 'bb', name]);
  witness.ok(['storage', 'volume', 'create', 'local', 'data']);
  witness.ok(['network', 'list-leases', 'after']);
  witness.ok(['publish', 'c2']);
  expect(witness.ok(['list', '--format', 'csv', '--columns', 'nL'])).toBe('c1,m1\nc2,m2\nc3,m1\n');
  for (const path of ['storage-pools/local', 'storage-pools/shared', 'networks/before', 'networks/after', 'images/aliases/bb']) {
    const { target } = get<{ target?: string }>(witness, `/1.0/${path}`);
    expect(get(witness, `/1.0/${target === undefined ? path : `images/${target}`}`)).toMatchObject({ locations: ['m1', 'm2'] });
  }
  for (const directory of ['images', 'storage-pools', 'networks']) expect(readdirSync(join(witness.dir, directory))).toEqual([]);
}, 300_000);

test.each([
  ['create --empty c9 --target w', 'is a witness and holds no instances'],
  ['copy c1 c9 --target w', 'is a witness and holds no instances'],
  ['move c1 --target w', 'is a witness and holds no instances'],
  ['storage create p9 dir --target w', 'is a witness and holds no storage pools'],
  ['storage create p9 dir --member-config w:source=/x', 'is a witness and holds no storage pools'],
  ['storage volume create local v9 --target w', 'is a witness and holds no storage pools'],
  ['network create n9 --target w', 'is a witness and holds no networks'],
  ['cluster group assign w default', 'cannot be in a cluster group'],
  ['cluster role remove w witness', 'cannot be dropped'],
  ['cluster role add m2 witness', 'cannot be added'],
])('incus %s is refused', (command, error) => {
  expect(m1.incus(command.split(' '), OURS).stderr).toContain(error);
});

test('without the witness the servers accept changes, and it returns without warnings', async () => {
  await witness.crash();
  expect(m2.incus(['network', 'set', 'after', 'user.note=1'], OURS)).toMatchObject({
    status: 0,
    stderr: expect.not.stringMatching(/warning/i),
  });
  await witness.launch();
  witness.ok(['cluster', 'set', 'w', 'user.note=1']);
  expect(get<Warning[]>(m1, '/1.0/warnings?recursion=1').filter(({ location }) => location === 'w')).toEqual([]);
  expect(witness.log).not.toMatch(/"level":(50|"error")/);
}, 300_000);

test('when the leading server is killed, its instance is healed, and the history shows what was interrupted', async () => {
  m1.ok(['start', 'c1']);
  m1.ok(['config', 'set', 'cluster.offline_threshold=2', 'cluster.healing_threshold=11']);
  const leased = (): string =>
    m1.ok(['admin', 'sql', 'global', 'SELECT group_concat(name) FROM nodes JOIN nodes_leases ON node_id = nodes.id']);
  await until(() => /m1,m2|m2,m1/.test(leased()), PATIENCE_MS, 'the leases of the servers');
  const { id } = JSON.parse(m1.ok(['query', '-X', 'POST', '/1.0/instances/c3', '-d', '{"migration":true}'])) as Operation;
  await leads('m1', m1);
  await m1.crash();
  silenceHost(m1.dir);
  await leads('m2', witness);
  expect(witness.incus(['operation', 'list', '--all'], OURS).stderr).toContain('The list lacks the operations of member "m1"');
  await until(() => witness.incus(['list', 'c1', '--format', 'csv', '--columns', 'sL']).stdout === 'RUNNING,m2\n', PATIENCE_MS, 'healing');
  await m1.launch();
  const history = (): string => witness.ok(['operation', 'list', '--all', '--format', 'csv', '--columns', 'dsL'], OURS);
  await until(() => history().includes('Migrating instance,INTERRUPTED,m1\n'), PATIENCE_MS, 'the history of m1');
  expect(history()).toContain('Healing cluster,SUCCESS,m2\n');
  expect(get<EndedOperation>(m2, `/1.0/x-operations/${id}`).x_interrupted).toBe(true);
  expect(m2.ok(['operation', 'show', id])).toContain('status: Failure');
}, 300_000);

test('the other server can be lost too, and the witness can be removed and join again by answering questions', async () => {
  m1.ok(['config', 'set', 'cluster.healing_threshold=0']);
  m1.ok(['cluster', 'restore', 'm1', '--force']);
  m1.ok(['delete', '--force', 'c1', 'c2', 'c3']);
  m1.ok(['storage', 'volume', 'delete', 'local', 'data']);
  await m2.crash();
  await leads('m1', witness);
  witness.ok(['create', 'bb', 'c4']);
  m1.ok(['cluster', 'remove', 'm2', '--force', '--yes']);
  m1.ok(['cluster', 'remove', 'w']);
  const input = `127.0.0.1:${await freeClusterPort()}\n${tokenFor('w2', m1)}\nyes\n`;
  witness.ok(['admin', 'init', '--witness'], { ...OURS, input });
  expect(withRole('witness', m1)).toBe('w2');
}, 300_000);
