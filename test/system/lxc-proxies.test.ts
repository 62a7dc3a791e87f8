/** Connections into containers and out of them, by the processes that pass them on. */
import { afterEach, describe, expect, jest, test } from '@jest/globals';
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { connect, createServer, type NetConnectOpts, type Server } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { InstanceHandle } from '@incus/drivers/instance/driver.js';
import type { ContainerSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { RelayedProxy } from '@incus/drivers/instance/spec/proxy.js';
import { isRunning } from '@incus/drivers/host/kernel/detached.js';
import { bed, events, newDriver, run, specOf, start, stopOf, until, useBed, when } from '../fixtures/lxc-bed.js';

// Whatever waits has a deadline of its own; this one is for a machine with other work to do.
jest.setTimeout(60_000);

const proxy = (device: string, listen: string, to: string, changes: Partial<RelayedProxy> = {}): RelayedProxy => ({
  ...{ kind: 'relay', device, bind: 'host', listen, connect: to, options: [] },
  ...changes,
});

/** Says something, says that it has said everything, and reads the answer to its end. */
async function ask(where: NetConnectOpts, question: string): Promise<string> {
  const socket = connect({ allowHalfOpen: true, ...where });
  socket.end(question);
  return text(socket);
}

/** A port that was free a moment ago. */
async function freePort(): Promise<number> {
  const server = createServer();
  const port = await listening(server, { host: '127.0.0.1', port: 0 });
  await new Promise((resolve) => server.close(resolve));
  return port;
}

const listening = (server: Server, where: { readonly host: string; readonly port: number }): Promise<number> =>
  new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen(where, () => resolve((server.address() as { port: number }).port));
  });

/**
 * Programs that listen in the network of a container: streams at ports 4001 and 4002 of the loopback interface, answered once
 * they have been read, with the port in front; datagrams at 53, sent back.
 */
const SERVERS = `
  for (const port of [4001, 4002])
    require('node:net').createServer({ allowHalfOpen: true }, (socket) => {
      const said = [];
      socket.on('data', (data) => said.push(data)).on('end', () => socket.end(port + ' ' + Buffer.concat(said)));
    }).listen(port, '127.0.0.1', () => console.log('ready'));
  const datagrams = require('node:dgram').createSocket('udp4');
  datagrams.on('message', (message, { port, address }) => datagrams.send(message, port, address));
  datagrams.bind(53, '127.0.0.1', () => console.log('ready'));
`;
const servers: ChildProcess[] = [];
async function serveInside({ pid }: InstanceHandle): Promise<void> {
  const enter = ['--net', '--target', String(pid)];
  execFileSync('nsenter', [...enter, 'ip', 'link', 'set', 'lo', 'up']);
  const server = spawn('nsenter', [...enter, process.execPath, '-e', SERVERS], { stdio: ['ignore', 'pipe', 'inherit'] });
  servers.push(server);
  let said = '';
  server.stdout.on('data', (data: Buffer) => (said += data.toString()));
  await until('the servers inside', () => said.split('ready').length === 4);
}

const processesOf = (spec: ContainerSpec): string[] =>
  readdirSync('/proc').filter((pid) => {
    try {
      return readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(`/${spec.key}/proxy.`);
    } catch {
      return false;
    }
  });

when('proxies of containers on LXC', () => {
  useBed();
  afterEach(() => {
    for (const server of servers.splice(0)) server.kill('SIGKILL');
  });

  test('streams: into the container by ports and by a file, with the client told, and out of it', async () => {
    const [one, two, outside] = [await freePort(), await freePort(), await freePort()];
    const file = join(bed.base, 'in.socket');
    const spec = specOf('streams', {
      proxies: [
        proxy('ports', `tcp:127.0.0.1:${one},${two}`, 'tcp:127.0.0.1:4001-4002'),
        proxy('file', `unix:${file}`, 'tcp:127.0.0.1:4001', { options: ['mode=0600', 'uid=12', 'gid=34', 'proxy-protocol'] }),
        proxy('out', 'tcp:127.0.0.1:99', `tcp:127.0.0.1:${outside}`, { bind: 'instance' }),
      ],
    });
    const handle = await start(spec);
    await serveInside(handle);
    const long = 'x'.repeat(3_000_000);
    expect(await ask({ port: one }, long)).toBe(`4001 ${long}`);
    expect(await ask({ port: two }, 'c')).toBe('4002 c');
    expect(await ask({ path: file }, 'd')).toBe('4001 PROXY UNKNOWN\r\nd');
    expect([statSync(file).uid, statSync(file).gid, statSync(file).mode & 0o777]).toEqual([12, 34, 0o600]);
    const limits = processesOf(spec).map((pid) => /Max open files +(\d+)/.exec(readFileSync(`/proc/${pid}/limits`, 'utf8'))?.[1]);
    expect(Math.max(...limits.map(Number))).toBeLessThan(66_000);
    const server = createServer((socket) => void socket.once('data', (said) => socket.end(`heard ${said.toString()}`)));
    await listening(server, { host: '127.0.0.1', port: outside });
    expect((await run(spec, handle, 'printf hello | nc 127.0.0.1 99')).stdout).toBe('heard hello');
    server.close();
    await bed.driver.kill(spec);
    await bed.driver.release(spec);
    expect([processesOf(spec), existsSync(file)]).toEqual([[], false]);
  });

  test('datagrams find back to who asked', async () => {
    const port = await freePort();
    const spec = specOf('datagrams', { proxies: [proxy('dns', `udp:0.0.0.0:${port}`, 'udp:127.0.0.1:53')] });
    const handle = await start(spec);
    await serveInside(handle);
    const client = createSocket('udp4');
    const answer = new Promise<string>((resolve) => client.once('message', (message) => resolve(message.toString())));
    let heard = '';
    void answer.then((said) => (heard = said));
    client.send('ping', port, '127.0.0.1');
    await until('an answer', () => heard !== '');
    client.close();
    expect(heard).toBe('ping');
  });

  test('live: what stays keeps its connections, also over daemons; what cannot listen changes nothing', async () => {
    const [kept, other] = [await freePort(), await freePort()];
    const before = specOf('live', { proxies: [proxy('kept', `tcp:127.0.0.1:${kept}`, 'tcp:127.0.0.1:4001')] });
    const handle = await start(before);
    await serveInside(handle);
    const [keeper] = processesOf(before);
    // Another daemon, which knows nothing but what is there.
    await bed.driver.close();
    bed.driver = newDriver();
    await bed.driver.open(events);
    await bed.driver.recover(before);
    const more = { ...before, proxies: [...before.proxies, proxy('more', `tcp:127.0.0.1:${other}`, 'tcp:127.0.0.1:4001')] };
    await bed.driver.update(before, more, handle);
    expect(processesOf(before)).toContain(keeper);
    expect(await ask({ port: other }, 'x')).toBe('4001 x');
    const taken = { ...more, proxies: [...more.proxies, proxy('taken', `tcp:127.0.0.1:${other}`, 'tcp:127.0.0.1:4001')] };
    await expect(bed.driver.update(more, taken, handle)).rejects.toThrow('Address already in use');
    expect(await ask({ port: other }, 'y')).toBe('4001 y');
    await bed.driver.update(more, before, handle);
    await expect(ask({ port: other }, 'z')).rejects.toThrow('ECONNREFUSED');
    expect(await ask({ port: kept }, 'z')).toBe('4001 z');
    // Nobody has to tell them that the container is gone.
    const relay = { pid: Number(keeper), startTicks: readFileSync(`/proc/${keeper}/stat`, 'utf8').split(' ')[21] ?? '' };
    process.kill(handle.pid, 'SIGKILL');
    await stopOf(before);
    await until('the end of the proxy', () => !isRunning(relay));
  });

  describe('a start with a proxy that cannot listen', () => {
    test('leaves nothing', async () => {
      const server = createServer();
      const port = await listening(server, { host: '127.0.0.1', port: 0 });
      const file = join(bed.base, 'gone.socket');
      const spec = specOf('clash', {
        proxies: [proxy('file', `unix:${file}`, 'tcp:127.0.0.1:1'), proxy('clash', `tcp:127.0.0.1:${port}`, 'tcp:127.0.0.1:1')],
      });
      await expect(start(spec)).rejects.toThrow(`Failed to start device "clash": Failed to listen on tcp:127.0.0.1:${port}`);
      server.close();
      expect([processesOf(spec), existsSync(file), existsSync(join(bed.base, 'run', spec.key))]).toEqual([[], false, false]);
    });
  });
});
