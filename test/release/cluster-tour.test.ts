import { rmSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { type Flavour, stockClient, TestDaemon } from '../fixtures/daemon.js';
import { freeClusterPort } from '../fixtures/free-port.js';
import { until } from '../fixtures/until.js';
import { votersSeenBy } from '../fixtures/voters.js';
import { enableCluster, loseQuorum, NO_QUORUM } from '../fixtures/log-engine.js';

jest.setTimeout(240_000);

/** What docs/clusters/clusters.md tells, told by doing it: by the stock client, where there is one, and by ours. */

const clients: readonly Flavour[] = stockClient() === undefined ? ['ours'] : ['stock', 'ours'];

describe.each(clients)('a tour of three members by the %s client', (client) => {
  const daemons: TestDaemon[] = [];
  const NAMES = ['one', 'two', 'three'];
  const on = (at: number): TestDaemon => {
    const found = daemons[at];
    if (found === undefined) throw new RangeError(`there is no daemon ${at}`);
    return found;
  };
  const does = (at: number, ...args: readonly string[]): string => on(at).ok(args, { client });
  const refuses = (at: number, ...args: readonly string[]): string => {
    const { status, stderr } = on(at).incus(args, { client });
    expect({ args, failed: status !== 0 }).toEqual({ args, failed: true });
    return stderr;
  };
  const rows = (at: number, ...args: readonly string[]): string[] =>
    does(at, ...args)
      .trim()
      .split('\n');
  const places = (at: number): string[] => rows(at, 'list', '--format', 'csv', '--columns', 'nsL');
  const status = (at: number, name: string): string =>
    on(at)
      .incus(['cluster', 'list', '--format', 'csv', '--columns', 'nsm'], { client })
      .stdout.split('\n')
      .find((line) => line.startsWith(`${name},`)) ?? '';

  beforeAll(async () => {
    for (const name of NAMES) daemons.push(await TestDaemon.start({ flags: ['--fake'], name: `tour-${client}-${name}` }));
  });
  afterAll(async () => {
    // The folders of fake daemons hold nothing that is mounted.
    for (const daemon of daemons) {
      await daemon.crash();
      rmSync(daemon.dir, { recursive: true, force: true });
    }
  });

  test('forming one: the first opens itself, the others join by tokens, which are good once', async () => {
    does(0, 'config', 'set', `core.https_address=127.0.0.1:${await freeClusterPort()}`);
    await enableCluster(on(0), 'one', { client });
    const addresses = [await freeClusterPort(), await freeClusterPort()].map((port) => `127.0.0.1:${port}`);
    const preseed = (address: string, token: string): string =>
      `cluster:\n  enabled: true\n  server_address: ${address}\n  cluster_token: ${token}\n`;
    const invited = (name: string): string => rows(0, 'cluster', 'add', name, '--quiet').at(-1) ?? '';
    const token = invited('two');
    expect(does(0, 'cluster', 'list-tokens', '--format', 'csv')).toContain('two,');
    on(1).ok(['admin', 'init', '--preseed'], { client, input: preseed(addresses[0] ?? '', token) });
    const again = on(2).incus(['admin', 'init', '--preseed'], { client, input: preseed(addresses[1] ?? '', token) });
    expect(again.status).not.toBe(0);
    on(2).ok(['admin', 'init', '--preseed'], { client, input: preseed(addresses[1] ?? '', invited('three')) });
    for (const at of [0, 1, 2]) expect(rows(at, 'cluster', 'list', '--format', 'csv', '--columns', 'n')).toEqual(['one', 'three', 'two']);
    expect(votersSeenBy(on(2))).toHaveLength(3);
    expect(does(0, 'cluster', 'list-tokens', '--format', 'csv').trim()).toBe('');
  });

  test('one system: what any member makes is there on all of them', () => {
    does(1, 'storage', 'create', 'pool', 'dir');
    does(2, 'profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=pool');
    for (const at of [0, 1, 2]) {
      expect(does(at, 'storage', 'list', '--format', 'csv')).toContain('pool,dir');
      expect(does(at, 'profile', 'device', 'get', 'default', 'root', 'pool').trim()).toBe('pool');
    }
    for (const name of ['a', 'b', 'c']) does(0, 'init', name, '--empty');
    does(2, 'init', 'd', '--empty', '--target', 'two');
    expect(places(1)).toEqual(['a,STOPPED,one', 'b,STOPPED,two', 'c,STOPPED,three', 'd,STOPPED,two']);
    does(0, 'start', 'b');
    does(2, 'exec', 'b', '--', 'true');
    expect(places(0)).toContain('b,RUNNING,two');
    expect(refuses(0, 'init', 'e', '--empty', '--target', 'nobody')).toContain('not found');
  });

  test('moving: a stopped instance to another member, whole', () => {
    does(0, 'move', 'd', '--target', 'three');
    expect(places(1)).toContain('d,STOPPED,three');
    does(1, 'start', 'd');
    expect(places(0)).toContain('d,RUNNING,three');
    does(1, 'stop', 'd', '--force');
  });

  test('emptying a member: nothing runs on it or is put there, until it is restored', () => {
    does(0, 'cluster', 'evacuate', 'two', '--force');
    expect(status(0, 'two')).toContain('EVACUATED');
    expect(places(2).filter((line) => line.startsWith('b,RUNNING') && line.endsWith(',two'))).toEqual([]);
    expect(refuses(0, 'init', 'e', '--empty', '--target', 'two')).toContain('evacuated');
    does(2, 'cluster', 'restore', 'two', '--force');
    expect(status(0, 'two')).toContain('ONLINE');
    expect(places(0)).toContain('b,RUNNING,two');
  });

  test('a member dies: the others go on, say so, and it comes back to what was done without it', async () => {
    await on(0).crash();
    await until(() => on(1).incus(['profile', 'create', 'meanwhile'], { client }).status === 0, 20_000, 'a write without the leader');
    await until(() => status(2, 'one').includes('not yet considered offline'), 10_000, 'the others to notice');
    expect(places(2).find((line) => line.startsWith('a,'))).toBe('a,ERROR,one');
    await on(0).launch();
    await until(() => on(0).incus(['profile', 'show', 'meanwhile'], { client }).status === 0, 20_000, 'the member to follow');
    await until(() => status(2, 'one').includes('Fully operational'), 20_000, 'the others to see it');
  });

  test('no majority: changes and reads are refused in words, and nothing is lost', async () => {
    const restart = await loseQuorum([on(0), on(2)]);
    await until(() => NO_QUORUM.test(on(1).incus(['profile', 'list'], { client }).stderr), 20_000, 'a refusal');
    expect(refuses(1, 'profile', 'create', 'alone')).toMatch(NO_QUORUM);
    await restart();
    await until(() => on(1).incus(['profile', 'create', 'together'], { client }).status === 0, 30_000, 'a majority');
    expect(does(2, 'profile', 'list', '--format', 'csv')).toContain('meanwhile');
  });

  test('removing one: not while it has instances, and it is none of them afterwards', async () => {
    expect(refuses(0, 'cluster', 'remove', 'three', '--yes')).toContain('still has');
    for (const name of ['c', 'd']) does(0, 'delete', name, '--force');
    does(0, 'cluster', 'remove', 'three', '--yes');
    expect(rows(1, 'cluster', 'list', '--format', 'csv', '--columns', 'n')).toEqual(['one', 'two']);
    does(1, 'profile', 'create', 'two-left');
    await until(
      () => !on(2).incus(['profile', 'list', '--format', 'csv'], { client }).stdout.includes('two-left'),
      20_000,
      'it to be a stranger',
    );
    // There is nothing left to do there.
    expect(on(2).log).not.toContain('incusd cluster leave');
  });
});
