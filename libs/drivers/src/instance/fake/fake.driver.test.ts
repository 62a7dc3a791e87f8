import { describe, expect, test } from '@jest/globals';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { Fault } from '@incus/base/fault.js';
import type { InstanceSpec } from '../spec/instance-spec.js';
import type { ExecRequest } from '../sessions.js';
import { SftpClient } from '@incus/client/sftp-client.js';
import { writeBySftp } from '../../../../../test/fixtures/sftp-files.js';
import { FakeDriver } from './fake.driver.js';

const spec = (name: string): InstanceSpec => ({
  ...{ id: 1, uuid: '', project: 'default', name, key: name, architecture: 'x86_64', privileged: false, idmap: [] },
  type: 'container',
  ...{ init: { environment: {} }, limited: [], datasets: [] },
  ...{ volumePath: '/v', rootfsPath: '/v/rootfs', rootReadonly: false, config: {}, mounts: [], nics: [], proxies: [] },
});
const request = (...command: string[]): ExecRequest => ({
  ...{ command, environment: {}, user: 0, group: 0, cwd: '/root', terminal: undefined },
});
const never = new AbortController().signal;

async function opened(options: ConstructorParameters<typeof FakeDriver>[0] = {}) {
  const driver = new FakeDriver(options);
  const stops: string[] = [];
  await driver.open({ stopped: ({ key }, target) => void stops.push(`${key} ${target}`) });
  return { driver, stops };
}

describe('running', () => {
  test('an instance that reboots from inside is reported as such and can be started again', async () => {
    const { driver, stops } = await opened();
    const first = await driver.start(spec('c1'), never);
    driver.end('c1', 'reboot');
    expect(stops).toEqual(['c1 reboot']);
    expect((await driver.start(spec('c1'), never)).pid).not.toBe(first.pid);
  });

  test('an injected failure happens once, and becomes the reason of the last failed start', async () => {
    const { driver } = await opened();
    driver.failNext('start', new Fault('internal', 'no such bridge'));
    await expect(driver.start(spec('c1'), never)).rejects.toThrow('no such bridge');
    expect(await driver.lastFailure({ id: 1, key: 'c1' })).toBe('no such bridge');
    await driver.start(spec('c1'), never);
    expect(await driver.lastFailure({ id: 1, key: 'c1' })).toBe('');
  });

  test('an aborted start leaves nothing running', async () => {
    const { driver } = await opened();
    driver.setDelay('start', 60_000);
    const abort = new AbortController();
    const starting = driver.start(spec('c1'), abort.signal);
    abort.abort();
    await expect(starting).rejects.toThrow('cancelled');
    expect(driver.isRunning('c1')).toBe(false);
  });

  test('a new driver with the same state file recovers the running instances', async () => {
    const dir = mkdtempSync(join(tmpdir(), 'fake-driver-'));
    try {
      const stateFile = join(dir, 'running.json');
      const { driver } = await opened({ stateFile });
      const handle = await driver.start(spec('c1'), never);
      await driver.close();
      const { driver: next } = await opened({ stateFile });
      expect(await next.recover({ id: 1, key: 'c1' })).toEqual(handle);
      expect(await next.recover({ id: 2, key: 'c2' })).toBeUndefined();
    } finally {
      rmSync(dir, { recursive: true });
    }
  });

  test('a shutdown request that is ignored keeps the instance running until it is killed', async () => {
    const { driver, stops } = await opened({ shutdownMs: undefined });
    await driver.start(spec('c1'), never);
    await driver.requestShutdown(spec('c1'));
    expect(driver.isRunning('c1')).toBe(true);
    await driver.kill(spec('c1'));
    expect(stops).toEqual(['c1 stop']);
  });
});

describe('exec', () => {
  const run = async (...command: string[]) => {
    const { driver } = await opened();
    const handle = await driver.start(spec('c1'), never);
    const session = await driver.exec(spec('c1'), handle, request(...command));
    session.stdin.end('typed');
    const [code, stdout, stderr] = await Promise.all([session.exited, text(session.stdout), text(session.stderr ?? session.stdout)]);
    return { code, stdout, stderr };
  };

  test.each([
    [['echo', 'a', 'b'], 0, 'a b\n'],
    [['cat'], 0, 'typed'],
    [['sh', '-c', 'echo one; exit 7'], 7, 'one\n'],
    [['nonsense'], 127, ''],
    [['false'], 1, ''],
  ])('%j ends with %d', async (command, code, stdout) => {
    expect(await run(...command)).toEqual({ code, stdout, stderr: '' });
  });

  test('a signal ends a sleeping command with 128 and its number', async () => {
    const { driver } = await opened();
    const handle = await driver.start(spec('c1'), never);
    const session = await driver.exec(spec('c1'), handle, request('sleep', '3600'));
    session.signal(15);
    expect(await session.exited).toBe(143);
  });
});

describe('files', () => {
  test('what is written over SFTP is read back, by commands too, and survives a stop', async () => {
    const { driver } = await opened();
    const handle = await driver.start(spec('c1'), never);
    const client = await SftpClient.over(await driver.openFiles(spec('c1')));
    const large = Buffer.alloc(1_000_000, 'x');
    await writeBySftp(client, '/root/big', [large], { mode: 0o600 });
    await driver.kill(spec('c1'));
    const content = await client.openReadStream('/root/big');
    expect(await client.stat('/root/big')).toMatchObject({ size: large.length, mode: 0o100600, uid: 0 });
    expect((await text(content)).length).toBe(large.length);
    await client.setStat('/root/big', { uid: 5, gid: 6 });
    expect(await client.stat('/root/big')).toMatchObject({ uid: 5, gid: 6, size: large.length });
    expect((await client.readDir('/root')).map((entry) => entry.name)).toEqual(['big']);
    client.close();
    expect(handle.pid).toBeGreaterThan(0);
  });

  test('symbolic links cannot lead out of the tree', async () => {
    const { driver } = await opened();
    const client = await SftpClient.over(await driver.openFiles(spec('c1')));
    await client.symlink('../../../../etc/target', '/root/up');
    await client.symlink('/root/loop', '/root/loop');
    await writeBySftp(client, '/etc/target', [Buffer.from('inside')]);
    expect(await text(await client.openReadStream('/root/up'))).toBe('inside');
    await expect(client.stat('/root/loop')).rejects.toThrow('too many levels of symbolic links');
    await expect(client.rmdir('/etc')).rejects.toThrow('directory not empty');
    await expect(client.lstat('/nowhere')).rejects.toMatchObject({ code: 2 });
    client.close();
  });
});
