import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { type Flavour, stockClient, TestDaemon } from '../fixtures/daemon.js';
import { freeClusterPort } from '../fixtures/free-port.js';
import { Terminal } from '../fixtures/terminal.js';
import { until } from '../fixtures/until.js';
import { enableCluster, loseQuorum, NO_QUORUM } from '../fixtures/log-engine.js';

jest.setTimeout(240_000);

/** @param answers By a part of their question, in order. */
async function answerInit(daemon: TestDaemon, client: Flavour, answers: Record<string, string>): Promise<void> {
  const program = (client === 'stock' ? stockClient() : undefined) ?? join(import.meta.dirname, '../../bin/incus');
  const env = { ...process.env, INCUS_DIR: daemon.dir, INCUS_CONF: join(daemon.dir, `client-${client}`) };
  const terminal = new Terminal(program, ['admin', 'init'], { columns: 1000, rows: 50, env });
  for (const [question, answer] of Object.entries(answers)) {
    await terminal.expect(question);
    terminal.type(`${answer}\r`);
  }
  if ((await terminal.exitCode(60_000)) !== 0) throw new Error(`incus admin init failed: ${terminal.output}`);
}

const answerJoin = (daemon: TestDaemon, client: Flavour, { address, token }: Record<'address' | 'token', string>): Promise<void> =>
  answerInit(daemon, client, {
    'use clustering?': 'yes',
    'reach this server?': address,
    'joining an existing cluster?': 'yes',
    'provide join token:': token,
    'continue?': 'yes',
    'preseed to be printed?': 'no',
  });

test('the interactive init of a new cluster puts the default profile on a mesh network', async () => {
  const daemon = await TestDaemon.start({ flags: ['--fake'], name: 'cluster-new' });
  try {
    await answerInit(daemon, 'ours', {
      ...{ 'use clustering?': 'yes', 'reach this server?': `127.0.0.1:${await freeClusterPort()}`, 'joining an existing cluster?': 'no' },
      ...{ 'member name': 'one', 'local storage pool?': 'no', 'remote storage pool?': 'no' },
      ...{ 'create a mesh network': '', 'network be called?': '', 'IPv4 address': '10.77.0.1/24', 'NAT IPv4': '', 'IPv6 address': 'none' },
      ...{ 'updated automatically?': '', 'preseed to be printed?': '' },
    });
    expect(JSON.parse(daemon.ok(['query', '/1.0/networks/incusnet0']))).toMatchObject({
      ...{ type: 'mesh', status: 'Created', locations: ['one'], used_by: ['/1.0/profiles/default'] },
      config: { 'ipv4.address': '10.77.0.1/24', 'ipv4.nat': 'true', 'ipv6.address': 'none' },
    });
  } finally {
    await daemon.discard();
  }
});

interface Member {
  readonly server_name: string;
  readonly status: string;
  readonly roles: readonly string[];
}

describe('three members, driven by the stock client where there is one', () => {
  const daemons: TestDaemon[] = [];
  const daemon = (at: number): TestDaemon => {
    const found = daemons[at];
    if (found === undefined) throw new RangeError(`there is no daemon ${at}`);
    return found;
  };
  const query = <T>(at: number, path: string): T => JSON.parse(daemon(at).ok(['query', path])) as T;
  const members = (at: number): Member[] => query(at, '/1.0/cluster/members?recursion=1');
  const preseed = (address: string, token: string): string =>
    `cluster:\n  enabled: true\n  server_address: ${address}\n  cluster_token: ${token}\n`;
  const tokenFor = (at: number, name: string): string => daemon(at).ok(['cluster', 'add', name]).trim().split('\n').at(-1) ?? '';

  beforeAll(async () => {
    for (const name of ['one', 'two', 'three']) daemons.push(await TestDaemon.start({ flags: ['--fake'], name: `cluster-${name}` }));
  });
  afterAll(async () => {
    for (const each of daemons) await each.dispose();
  });

  test('the first one opens itself, keeping what it has', async () => {
    daemon(0).ok(['profile', 'create', 'before']);
    daemon(0).ok(['config', 'set', `core.https_address=127.0.0.1:${await freeClusterPort()}`]);
    await enableCluster(daemon(0), 'one');
    expect(members(0)).toMatchObject([{ server_name: 'one', status: 'Online', roles: ['database-leader', 'database'] }]);
    expect(daemon(0).ok(['profile', 'list', '-f', 'csv'])).toContain('before');
  });

  test('a token that was revoked, or is of another name, lets nobody in and leaves nothing', async () => {
    const address = `127.0.0.1:${await freeClusterPort()}`;
    const token = tokenFor(0, 'two');
    tokenFor(0, 'two');
    const refused = daemon(1).incus(['admin', 'init', '--preseed'], { input: preseed(address, token) });
    expect(refused.stderr).toContain('No matching cluster join operation found: the token was used, revoked or replaced');
    expect(members(0)).toHaveLength(1);
    expect(query<{ enabled: boolean }>(1, '/1.0/cluster').enabled).toBe(false);
    expect(existsSync(join(daemon(1).dir, 'cluster.crt'))).toBe(false);
    expect(readdirSync(join(daemon(1).dir, 'database')).filter((name) => /^(raft|etcd)-/.test(name))).toEqual([]);
  });

  test('one that is killed while it joins is a server of its own again, and joins with the same token', async () => {
    const token = tokenFor(0, 'two');
    const address = `127.0.0.1:${await freeClusterPort()}`;
    const logs = (): string[] => readdirSync(join(daemon(1).dir, 'database')).filter((name) => /^(raft|etcd)-/.test(name));
    const put = {
      server_name: 'two',
      enabled: true,
      server_address: address,
      cluster_address: query<{ config: Record<string, string> }>(0, '/1.0').config['core.https_address'],
      cluster_certificate: readFileSync(join(daemon(0).dir, 'cluster.crt'), 'utf8'),
      cluster_token: token,
    };
    const interrupted = daemon(1).incusInBackground(['query', '--wait', '-X', 'PUT', '-d', JSON.stringify(put), '/1.0/cluster']);
    await until(() => logs().length > 0, 30_000, 'the log of the cluster');
    await daemon(1).crash();
    expect(await interrupted).not.toBe(0);
    await daemon(1).launch();
    expect(daemon(1).log).toContain('the join was interrupted');
    expect([query<{ enabled: boolean }>(1, '/1.0/cluster').enabled, logs()]).toEqual([false, []]);
    expect(members(0)).toHaveLength(1);
    await answerJoin(daemon(1), 'stock', { address, token });
    for (const at of [0, 1]) expect(members(at).map((member) => member.server_name)).toEqual(['one', 'two']);
  });

  test('a token is shown by every member, outlives its maker, and is revoked anywhere', async () => {
    const token = tokenFor(1, 'three');
    const shown = (at: number): string[] => daemon(at).ok(['cluster', 'list-tokens', '-f', 'csv', '-c', 't']).split('\n').filter(Boolean);
    expect(shown(1)).toEqual([token]);
    await daemon(1).crash();
    expect(shown(0)).toEqual([token]);
    daemon(0).ok(['cluster', 'revoke-token', 'three']);
    await daemon(1).launch();
    expect([shown(0), shown(1)]).toEqual([[], []]);
    const refused = daemon(2).incus(['admin', 'init', '--preseed'], { input: preseed(`127.0.0.1:${await freeClusterPort()}`, token) });
    expect(refused.stderr).toContain('the token was used, revoked or replaced');
  });

  test('the third one joins by a token of the second, and no other cluster after that', async () => {
    const address = `127.0.0.1:${await freeClusterPort()}`;
    await answerJoin(daemon(2), 'ours', { address, token: tokenFor(1, 'three') });
    expect(members(2).filter(({ roles }) => roles.includes('database'))).toHaveLength(3);
    const again = daemon(2).incus(['admin', 'init', '--preseed'], { input: preseed('127.0.0.1:1', tokenFor(1, 'four')) });
    expect(again.stderr).toContain('This server is already clustered');
    for (const at of [0, 1, 2]) expect(members(at).map((member) => member.server_name)).toEqual(['one', 'two', 'three']);
    expect(daemon(2).ok(['profile', 'list', '-f', 'csv'])).toContain('before');
  });

  test('what any member changes all members show, and pools are on each of them', () => {
    const role = (...args: string[]): string => daemon(1).incus(['cluster', 'role', ...args]).stderr;
    expect(role('add', 'two', 'nonsense')).toContain('Invalid cluster role "nonsense"');
    expect(role('remove', 'two', 'database')).toContain('The "database" role cannot be dropped at this time');
    expect([role('add', 'two', 'event-hub'), role('remove', 'two', 'event-hub')]).toEqual(['', '']);
    daemon(1).ok(['profile', 'create', 'shared']);
    for (const at of [0, 2]) expect(query<{ name: string }>(at, '/1.0/profiles/shared').name).toBe('shared');
    daemon(2).ok(['storage', 'create', 'pool', 'dir']);
    expect(query<{ locations: string[] }>(0, '/1.0/storage-pools/pool').locations.toSorted()).toEqual(['one', 'three', 'two']);
  });

  test('the leader is killed: the others go on, and it comes back', async () => {
    await daemon(0).crash();
    await until(() => daemon(1).incus(['profile', 'create', 'without-one']).status === 0, 30_000, 'a change without the leader');
    expect(daemon(2).ok(['profile', 'list', '-f', 'csv'])).toContain('without-one');
    await daemon(0).launch();
    await until(() => daemon(0).incus(['profile', 'show', 'without-one']).status === 0, 30_000, 'the first member to catch up');
  });

  test('without a majority changes say who is missing, and everything is there again with it', async () => {
    const restart = await loseQuorum([daemon(0), daemon(1)]);
    const alone = daemon(2).incus(['profile', 'create', 'alone']);
    expect(alone.status).not.toBe(0);
    expect(alone.stderr).toMatch(NO_QUORUM);
    await restart();
    await until(() => daemon(2).incus(['profile', 'create', 'together']).status === 0, 60_000, 'a change with everybody back');
    expect(daemon(0).ok(['profile', 'list', '-f', 'csv'])).toContain('together');
  });

  test('a member is removed, and not listened to any more', async () => {
    daemon(0).ok(['cluster', 'remove', 'three', '--force'], { input: 'yes\n' });
    expect(members(0).map((member) => member.server_name)).toEqual(['one', 'two']);
    await until(() => daemon(2).incus(['profile', 'create', 'removed']).status !== 0, 30_000, 'the removed member to be refused');
    daemon(1).ok(['profile', 'create', 'two-left']);
    expect(daemon(0).ok(['profile', 'list', '-f', 'csv'])).not.toContain('removed');
  });
});
