/**
 * Claim: a VM that migrates live between two servers keeps its memory, disk and snapshots, and runs on the source after a failure.
 * Method: two servers and one small guest, moved to and fro.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { stockClient, TestDaemon } from '../fixtures/daemon.js';
import { machineFiles, machineProcesses } from '../fixtures/machine.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

jest.setTimeout(600_000);

const CLIENTS = stockClient() === undefined ? (['ours'] as const) : (['ours', 'stock'] as const);
const servers = new Map<string, TestDaemon>();
/** Names of the server that has the VM, and of the other one. */
let [from, to] = ['one', 'two'];

const server = (name: string): TestDaemon => servers.get(name) as TestDaemon;
/** The clients of the first server know both as remotes. */
const incus = (words: string, client: 'ours' | 'stock' = 'ours'): string => server('one').ok(words.split(' '), { client }).trim();
const refusal = (words: string): string => server('one').incus(words.split(' '), { client: 'ours' }).stderr;
const states = (): string[] => [from, to].map((name) => incus(`list ${name}: -f csv -c ns`));
const processes = (): number[] => [from, to].map((name) => machineProcesses(server(name).dir, 'v1').length);

async function inGuest(script: string): Promise<string> {
  const answers = (): boolean => server(from).incus(['exec', 'v1', '--', 'true']).status === 0;
  await until(answers, 180_000, 'the agent to answer', SLOW_POLL_MS);
  return server(from).ok(['exec', 'v1', '--', 'sh', '-c', script]).trim();
}

async function expectOnlyAtSource(): Promise<void> {
  await until(() => states().join() === 'v1,RUNNING,' && processes().join() === '1,0', 60_000, 'the VM to run on one server', SLOW_POLL_MS);
  expect(await inGuest('cat /run/mark /disk/mark')).toBe('memory\ndisk');
  await until(() => !existsSync(join(server(to).dir, 'storage-pools/pool/virtual-machines/v1')), 30_000, 'the other copy to be deleted');
}

beforeAll(async () => {
  const { image, agents } = machineFiles();
  process.env['INCUS_AGENT_PATH'] = agents;
  for (const [index, name] of [from, to].entries()) {
    const daemon = await TestDaemon.start({ name: `live-${name}` });
    servers.set(name, daemon);
    const address = `127.0.0.1:${8443 + index}`;
    daemon.ok(['config', 'set', 'core.https_address', address]);
    daemon.ok(['storage', 'create', 'pool', 'dir']);
    daemon.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=pool', 'size=200MiB']);
    daemon.ok(['profile', 'set', 'default', 'security.secureboot=false', 'migration.stateful=true', 'limits.memory=256MiB']);
    for (const client of CLIENTS) {
      const token = daemon.ok(['config', 'trust', 'add', client, '--quiet']).trim();
      incus(`remote add ${name} https://${address} --accept-certificate --token ${token}`, client);
    }
  }
  incus(`image import ${image} --alias tiny`);
  incus('launch tiny v1 --vm');
  await inGuest('echo memory >/run/mark; echo disk >/disk/mark; sync');
  incus('snapshot create v1 s0');
});

afterAll(async () => {
  for (const daemon of servers.values()) await daemon.dispose();
});

describe('a running VM moves', () => {
  test.each(CLIENTS.flatMap((client) => ['pull', 'push', 'relay'].map((mode) => ({ client, mode }))))(
    'by $mode with the client $client',
    async ({ client, mode }) => {
      incus(`move ${from}:v1 ${to}: --mode ${mode}`, client);
      [from, to] = [to, from];
      await expectOnlyAtSource();
      expect(incus(`snapshot list ${from}:v1 -f csv`)).toMatch(/^s0,/);
    },
  );

  test('by a copy, which leaves the original stopped', async () => {
    incus(`copy ${from}:v1 ${to}:v1`);
    expect([states(), processes()]).toEqual([
      ['v1,STOPPED', 'v1,RUNNING'],
      [0, 1],
    ]);
    expect(incus(`config get ${from}:v1 volatile.last_state.power`)).toBe('STOPPED');
    incus(`delete ${from}:v1`);
    [from, to] = [to, from];
    await expectOnlyAtSource();
  });
});

describe('the VM keeps running on the source', () => {
  test('when the target is a restricted project, or gives it different hardware', async () => {
    incus(`project create ${to}:tenant -c restricted=true`);
    incus(`profile device add ${to}:default root disk path=/ pool=pool --project tenant`);
    expect(refusal(`move ${from}:v1 ${to}: --target-project tenant --mode push`)).toMatch(/Restricted project "tenant".*--stateless/);
    incus(`profile device remove ${to}:default root --project tenant`);
    incus(`project delete ${to}:tenant`);
    expect(refusal(`move ${from}:v1 ${to}: -c limits.memory=512MiB`)).toMatch(/differ: limits.memory.*--stateless/);
    await expectOnlyAtSource();
  });

  test('when the target cannot start it', async () => {
    expect(refusal(`move ${from}:v1 ${to}: -c raw.qemu.qmp.early=[{"execute":"no-such-command"}]`)).toContain('no-such-command');
    await expectOnlyAtSource();
  });

  test.each(['source', 'target'])('when the daemon of the %s is killed during the transfer', async (end) => {
    const victim = server(end === 'source' ? from : to);
    const move = server('one').incusInBackground(['move', `${from}:v1`, `${to}:`]);
    await until(() => existsSync(join(server(to).dir, 'run/v1/init')), 60_000, 'the QEMU of the target to start');
    await victim.crash();
    expect(await move).not.toBe(0);
    await victim.launch();
    await expectOnlyAtSource();
  });
});
