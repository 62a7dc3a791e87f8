import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { execFileSync } from 'node:child_process';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { type CommandResult, TestDaemon } from '../fixtures/daemon.js';
import { freeClusterPort } from '../fixtures/free-port.js';
import { until } from '../fixtures/until.js';
import { enableCluster } from '../fixtures/log-engine.js';

/** Three members on fake drivers: what belongs to the cluster is on all of them, and any of them can be asked. */

let members: TestDaemon[] = [];
let folder = '';

const member = (index: number): TestDaemon => {
  const found = members[index];
  if (found === undefined) throw new Error(`there is no member ${index}`);
  return found;
};

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'incus-ts-cluster-objects-'));
  members = [];
  for (const name of ['one', 'two', 'three']) members.push(await TestDaemon.start({ flags: ['--fake'], name: `objects-${name}` }));
  member(0).ok(['config', 'set', 'core.https_address', `127.0.0.1:${await freeClusterPort()}`]);
  await enableCluster(member(0), 'm1');
  for (const index of [1, 2]) {
    const token = member(0)
      .ok(['cluster', 'add', `m${index + 1}`, '--quiet'])
      .trim()
      .split('\n')
      .at(-1);
    const input = `cluster:\n  enabled: true\n  server_address: 127.0.0.1:${await freeClusterPort()}\n  cluster_token: ${token}\n`;
    member(index).ok(['admin', 'init', '--preseed'], { input });
  }
}, 600_000);

afterAll(async () => {
  // The folders of fake daemons hold nothing that is mounted.
  for (const daemon of members) {
    await daemon.crash();
    rmSync(daemon.dir, { recursive: true, force: true });
  }
  rmSync(folder, { recursive: true, force: true });
});

const show = (index: number, ...args: readonly string[]): string => member(index).ok(args);

/** What operators do while a member is away, one after the other, through the members that are left in turns. */
const MEANWHILE: readonly (readonly string[])[] = [
  ['storage', 'create', 'meanwhile', 'dir'],
  ['network', 'create', 'jtest2'],
  ['storage', 'set', 'meanwhile', 'user.a=1'],
  ['network', 'set', 'jtest2', 'user.a=1'],
  ['profile', 'create', 'away'],
  ['profile', 'set', 'away', 'user.a=1'],
  ['profile', 'copy', 'away', 'away2'],
  ['profile', 'rename', 'away2', 'away3'],
  ['profile', 'delete', 'away3'],
  ['project', 'create', 'away'],
  ['project', 'set', 'away', 'user.a=1'],
  ['config', 'set', 'user.away=1'],
  ['cluster', 'group', 'create', 'away'],
  ['cluster', 'group', 'rename', 'away', 'back'],
  ['network', 'acl', 'create', 'away'],
  ['network', 'acl', 'set', 'away', 'user.a=1'],
  ['create', '--empty', 'away', '--storage', 'at-once', '--target', 'm1'],
  ['config', 'set', 'away', 'user.a=1'],
  ['rename', 'away', 'back'],
  ['storage', 'volume', 'create', 'at-once', 'kept', '--target', 'm2'],
];
/** In which all of that shows, whoever is asked. */
const VIEWS: readonly (readonly string[])[] = [
  ['storage', 'show', 'meanwhile'],
  ['network', 'show', 'jtest2'],
  ['profile', 'list', '--format', 'json'],
  ['project', 'list', '--format', 'json'],
  ['config', 'get', 'user.away'],
  ['cluster', 'group', 'list', '--format', 'json'],
  ['network', 'acl', 'show', 'away'],
  ['config', 'show', 'back'],
  ['storage', 'volume', 'list', 'at-once', '--format', 'csv'],
];

describe('a cluster', () => {
  test('has a pool or network on every member in one request, each with values of its own, or on none', () => {
    const source = (name: string, path: string): string[] => ['--member-config', `${name}:source=${path}`];
    const create = (...args: readonly string[]): CommandResult =>
      member(1).incus(['storage', 'create', 'own', 'dir', ...args], { client: 'ours' });
    const pools = (): string[] => members.map(({ dir }) => readdirSync(join(dir, 'storage-pools')).join());
    const before = pools();
    const shared = ['dir.shared=true', ...source('m1', folder), ...source('m2', folder)];
    const failed = create(...shared, ...source('m3', join(folder, 'missing')));
    expect(failed.stderr).toContain('Member m3: ');
    expect({ pools: pools(), listed: show(0, 'storage', 'list', '--format', 'csv').trim() }).toEqual({ pools: before, listed: '' });
    expect(create(...source('m9', '/a')).stderr).toContain('Cluster member "m9" not found');
    expect(create('--member-config', 'm1:rsync.bwlimit=1').stderr).toContain('may not be used as member-specific key');
    expect(create(...source('m1', '/a'), ...source('m3', '/c')).stdout).toContain('Storage pool own created');
    const sources = ['m1', 'm2', 'm3'].map((name) => show(2, 'storage', 'get', 'own', 'source', '--target', name).trim());
    expect([sources[0], sources[2]]).toEqual(['/a', '/c']);
    show(0, 'storage', 'delete', 'own');
    const network = ['network', 'create', 'jtest0', '--member-config', 'm2:bridge.external_interfaces=eth9'];
    member(0).ok(network, { client: 'ours' });
    const own = ['m1', 'm2'].map((name) => /external_interfaces: (.*)/.exec(show(2, 'network', 'show', 'jtest0', '--target', name))?.[1]);
    expect(own).toEqual([undefined, 'eth9']);
    show(0, 'network', 'delete', 'jtest0');
  });

  test('has a pool on every member, at once or by shares, and follows its changes', () => {
    show(0, 'storage', 'create', 'at-once', 'dir');
    for (const name of ['m1', 'm2', 'm3']) expect(show(1, 'storage', 'show', 'at-once', '--target', name)).toContain('status: Created');
    for (const name of ['m1', 'm2']) show(0, 'storage', 'create', 'shared', 'dir', '--target', name);
    expect(member(0).incus(['storage', 'create', 'shared', 'dir', '--target', 'm2']).stderr).toContain('already defined on member "m2"');
    expect(member(1).incus(['storage', 'create', 'shared', 'dir']).stderr).toContain('Pool not defined on nodes: m3');
    expect(show(2, 'storage', 'show', 'shared')).toContain('status: Pending');
    show(0, 'storage', 'create', 'shared', 'dir', '--target', 'm3');
    show(2, 'storage', 'create', 'shared', 'dir');
    expect(show(0, 'storage', 'show', 'shared')).toContain('status: Created');
    show(0, 'storage', 'set', 'shared', 'rsync.bwlimit', '10');
    expect(show(2, 'storage', 'get', 'shared', 'rsync.bwlimit').trim()).toBe('10');
    show(1, 'storage', 'delete', 'shared');
    expect(show(2, 'storage', 'list', '--format', 'csv')).not.toContain('shared');
  }, 60_000);

  test('has a network on every member', () => {
    show(1, 'network', 'create', 'jtest0');
    for (const name of ['m1', 'm2', 'm3']) expect(show(0, 'network', 'show', 'jtest0', '--target', name)).toContain('status: Created');
    expect(member(0).incus(['network', 'rename', 'jtest0', 'jtest1']).status).not.toBe(0);
    show(2, 'network', 'delete', 'jtest0');
    expect(member(0).incus(['network', 'show', 'jtest0']).status).not.toBe(0);
  }, 60_000);

  test('spreads instances, brings their image along, and lists all of them everywhere', () => {
    const content = join(folder, 'content');
    mkdirSync(join(content, 'rootfs'), { recursive: true });
    writeFileSync(join(content, 'rootfs/file'), 'x');
    writeFileSync(join(content, 'metadata.yaml'), 'architecture: x86_64\ncreation_date: 1424284563\nproperties: {}\ntemplates: {}\n');
    execFileSync('tar', ['czf', join(folder, 'image.tar.gz'), '-C', content, 'metadata.yaml', 'rootfs']);
    show(0, 'profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=at-once');
    show(1, 'image', 'import', join(folder, 'image.tar.gz'), '--alias', 'tiny');
    for (const name of ['c1', 'c2', 'c3']) show(0, 'launch', 'tiny', name, '--quiet');
    const table = (index: number): string[] => show(index, 'list', '--format', 'csv', '--columns', 'nsL').trim().split('\n');
    for (const index of [0, 1, 2]) expect(table(index)).toEqual(['c1,RUNNING,m1', 'c2,RUNNING,m2', 'c3,RUNNING,m3']);
    show(2, 'cluster', 'group', 'create', 'gpu');
    show(0, 'cluster', 'group', 'assign', 'm2', 'default,gpu');
    show(0, 'init', 'tiny', 'in-group', '--quiet', '--target', '@gpu');
    expect(table(2)).toContain('in-group,STOPPED,m2');
    expect(member(0).incus(['init', 'tiny', 'nowhere', '--target', 'm9']).stderr).toContain('Cluster member not found');
    expect(show(0, 'cluster', 'info', 'm3')).toContain('at-once');
  }, 60_000);

  test('moves instances with their snapshots, each whole on one member', () => {
    const at = (name: string): string => show(1, 'list', `^${name}$`, '--format', 'csv', '--columns', 'L').trim();
    const folders = (name: string): boolean[] =>
      members.map(
        ({ dir }) => existsSync(join(dir, 'storage-pools/at-once/containers', name)) && existsSync(join(dir, 'containers', name)),
      );
    show(0, 'init', 'tiny', 'mover', '--quiet', '--target', 'm1');
    show(0, 'snapshot', 'create', 'mover', 'before');
    writeFileSync(join(member(0).dir, 'storage-pools/at-once/containers/mover/rootfs/told'), 'x');
    show(2, 'move', 'mover', '--target', 'm2');
    expect(at('mover')).toBe('m2');
    expect(folders('mover')).toEqual([false, true, false]);
    expect(readFileSync(join(member(1).dir, 'storage-pools/at-once/containers/mover/rootfs/told'), 'utf8')).toBe('x');
    expect(existsSync(join(member(1).dir, 'containers-snapshots/mover/before'))).toBe(true);
    expect(existsSync(join(member(0).dir, 'storage-pools/at-once/containers-snapshots/mover'))).toBe(false);
    expect(show(0, 'storage', 'volume', 'list', 'at-once', '--format', 'csv')).toContain('mover');

    show(0, 'start', 'mover');
    expect(member(0).incus(['move', 'mover', '--target', 'm3']).stderr).toContain('Use --stateless');
    expect(at('mover')).toBe('m2');
    show(0, 'stop', '--force', 'mover');
    // Into a group: not where it is, even though it would do.
    expect(member(0).incus(['move', 'mover', '--target', '@gpu']).stderr).toContain("Couldn't find a cluster member");
    show(0, 'move', 'mover', '--target', 'm3');
    show(0, 'move', 'mover', '--target', '@gpu');
    expect(at('mover')).toBe('m2');
    expect(show(0, 'config', 'get', 'mover', 'volatile.cluster.group').trim()).toBe('gpu');
    expect(folders('mover')).toEqual([false, true, false]);
    expect(member(0).incus(['move', 'mover', '--target', 'm2']).stderr).toContain('same as current');
    expect(member(0).incus(['move', 'mover', '--target', 'm9']).stderr).toContain('not found');
    show(0, 'delete', 'mover');
  }, 60_000);

  test('volumes are found where they are, as long as their name says which', () => {
    const pool = ['storage', 'volume'] as const;
    const shown = (index: number, ...args: readonly string[]): string => show(index, ...pool, 'show', 'at-once', ...args);
    show(0, ...pool, 'create', 'at-once', 'web', '--target', 'm1');
    show(1, ...pool, 'rename', 'at-once', 'web', 'web2');
    expect(existsSync(join(member(0).dir, 'storage-pools/at-once/custom/default_web2'))).toBe(true);
    member(1).ok([...pool, 'file', 'create', 'at-once', 'web2/made'], { client: 'ours' });
    expect(show(2, 'query', '/1.0/storage-pools/at-once/volumes/custom/web2/files?path=/')).toContain('made');
    show(0, ...pool, 'create', 'at-once', 'web2', '--target', 'm2');
    for (const args of [['show'], ['delete']])
      expect(member(2).incus([...pool, ...args, 'at-once', 'web2']).stderr).toContain('found on more than one cluster member');
    expect(shown(2, 'web2', '--target', 'm2')).toContain('location: m2');
    show(2, ...pool, 'delete', 'at-once', 'web2', '--target', 'm1');
    show(2, ...pool, 'delete', 'at-once', 'web2');
  }, 60_000);

  test('deletes a project with all that is in it, wherever it is, or nothing', async () => {
    member(0).ok(['project', 'create', 'doomed', '-c', 'features.images=false', '-c', 'features.profiles=false']);
    const inProject = (...args: readonly string[]): readonly string[] => [...args, '--project', 'doomed'];
    for (const name of ['m1', 'm2', 'm3']) {
      member(0).ok(inProject('init', '--empty', `c-${name}`, '--storage', 'at-once', '--target', name));
      member(0).ok(inProject('storage', 'volume', 'create', 'at-once', 'same', '--target', name));
    }
    // Frozen: it keeps its place in the cluster, and does not answer.
    process.kill(member(2).pid, 'SIGSTOP');
    try {
      const refusal = (): string => member(0).incus(['project', 'delete', 'doomed', '--force'], { input: 'yes\n' }).stderr;
      await until(() => refusal().includes('on offline members ("m3"). Nothing was deleted'), 20_000, 'the refusal');
      expect(member(0).incus(['cluster', 'evacuate', 'm3', '--force']).stderr).toContain('it is offline. Start it again');
      expect(
        member(0)
          .ok(inProject('list', '--format', 'csv', '--columns', 'n'))
          .trim()
          .split('\n'),
      ).toHaveLength(3);
    } finally {
      process.kill(member(2).pid, 'SIGCONT');
    }
    await until(
      () => member(0).incus(['project', 'delete', 'doomed', '--force'], { input: 'yes\n' }).status === 0,
      30_000,
      'the project to be deleted',
    );
    expect(member(1).ok(['project', 'list', '--format', 'csv'])).not.toContain('doomed');
    for (const index of [0, 1, 2])
      expect(readdirSync(join(member(index).dir, 'storage-pools/at-once/custom')).filter((name) => name.startsWith('doomed'))).toEqual([]);
  }, 120_000);

  test('copies instances and snapshots from member to member, refreshes such copies, and rebuilds', () => {
    show(0, 'init', 'tiny', 'original', '--quiet', '--target', 'm1');
    const rootfs = (index: number, name: string): string => join(member(index).dir, 'storage-pools/at-once/containers', name, 'rootfs');
    writeFileSync(join(rootfs(0, 'original'), 'first'), 'x');
    show(0, 'snapshot', 'create', 'original', 's0');
    writeFileSync(join(rootfs(0, 'original'), 'second'), 'x');
    show(0, 'config', 'set', 'original', 'ingress.routes=original.localhost');
    show(2, 'copy', 'original', 'replica', '--target', 'm3');
    show(2, 'copy', 'original/s0', 'past', '--target', 'm2');
    expect(show(0, 'list', '--format', 'csv', '--columns', 'nL')).toContain('replica,m3');
    expect(existsSync(join(rootfs(2, 'replica'), 'second'))).toBe(true);
    expect([existsSync(join(rootfs(1, 'past'), 'first')), existsSync(join(rootfs(1, 'past'), 'second'))]).toEqual([true, false]);
    expect(show(0, 'config', 'show', 'replica/s0')).toContain('architecture');
    show(0, 'snapshot', 'create', 'original', 's1');
    writeFileSync(join(rootfs(0, 'original'), 'third'), 'x');
    show(1, 'copy', 'original', 'replica', '--refresh');
    expect(show(0, 'config', 'get', 'replica', 'ingress.routes').trim()).toBe('');
    show(0, 'config', 'unset', 'original', 'ingress.routes');
    expect(existsSync(join(rootfs(2, 'replica'), 'third'))).toBe(true);
    expect(show(0, 'config', 'show', 'replica/s1')).toContain('architecture');

    show(0, 'rebuild', 'tiny', 'past');
    expect(existsSync(join(rootfs(1, 'past'), 'first'))).toBe(false);
    show(0, 'rebuild', 'past', '--empty');
    expect(show(0, 'config', 'get', 'past', 'volatile.base_image').trim()).toBe('');
    expect(member(0).incus(['rebuild', 'replica', '--empty']).stderr).toContain('has snapshots');
    for (const name of ['original', 'replica', 'past']) show(0, 'delete', name);
    expect(
      members.flatMap(({ dir }) => readdirSync(join(dir, 'storage-pools/at-once/containers')).filter((name) => name.includes('rebuild'))),
    ).toEqual([]);
  }, 60_000);

  test('goes on while a member is away, which follows when it is back', async () => {
    await member(2).crash();
    const list = (): string => show(0, 'list', 'c3', '--format', 'csv', '--columns', 's').trim();
    await until(() => list() === 'ERROR', 20_000, 'the instance of the member that is away to be shown so');
    for (const [at, change] of MEANWHILE.entries()) show(at % 2, ...change);
    await member(2).launch();
    const isThere = (...args: readonly string[]): boolean =>
      member(0)
        .incus([...args, '--target', 'm3'])
        .stdout.includes('status: Created');
    await until(() => isThere('storage', 'show', 'meanwhile'), 20_000, 'the pool on the member that was away');
    await until(() => isThere('network', 'show', 'jtest2'), 20_000, 'the network on the member that was away');
    for (const view of VIEWS) expect([view, show(2, ...view)]).toEqual([view, show(0, ...view)]);
  }, 90_000);
});
