import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { makeRoom } from '../../recorded-output.js';
import { messageOf } from '@incus/base/fault.js';
import { selfSignedCertificate } from '@incus/client/self-signed.js';
import { testIf } from '../../../../../../test/fixtures/skip.js';
import { until } from '../../../../../../test/fixtures/until.js';
import { ConfinedTree } from '../../../image/archive/confined-tree.js';
import type { ExecRequest } from '../../sessions.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { filesOf, whyNoAgent, writeAgentDirectory } from './agent-folder.js';
import { type AgentIdentity, type CertificateMaker, readOrMakeIdentity } from './agent-identity.js';
import { FakeAgent } from './fake-agent.js';
import { StockAgents } from './stock-agents.js';
import { guestCid } from './vsock.js';
import { isEveryday } from '@incus/base/fault.js';

const makeCertificate: CertificateMaker = (name) =>
  selfSignedCertificate({ commonName: name, dnsNames: [name], usage: 'both', curve: 'prime256v1' });

const REQUEST: ExecRequest = { command: [], environment: {}, user: 0, group: 0, cwd: '/', terminal: undefined };

let folder: string;
let spec: VmSpec;
let identity: AgentIdentity;
let agents: StockAgents;
let guest: FakeAgent;

const asRoot = testIf(process.geteuid?.() === 0, 'needs root to rewrite read-only files');

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'incus-agent-'));
  for (const name of ['volume', 'run/vm1']) mkdirSync(join(folder, name), { recursive: true });
  spec = {
    ...{ id: 1, uuid: '6b1f0c5e-1111-4000-8000-000000000001', project: 'default', name: 'vm1', key: 'vm1', architecture: 'x86_64' },
    type: 'virtual-machine',
    volumePath: join(folder, 'volume'),
    ...{ config: {}, mounts: [], nics: [], proxies: [], disks: [], tpms: [], usbs: [], pcis: [] },
  };
  identity = await ConfinedTree.use(spec.volumePath, (volume) => readOrMakeIdentity(volume, makeCertificate, Date.now()));
  const paths = { runDir: join(folder, 'run'), logDir: join(folder, 'log'), sidecarPath: '', guestApiFolder: '', agentPath: folder };
  agents = new StockAgents(paths, makeCertificate);
  guest = new FakeAgent(identity);
});

afterEach(async () => {
  agents.close();
  await guest.close();
  rmSync(folder, { recursive: true });
});

const start = (): Promise<void> => guest.listen(join(folder, 'run/vm1/agent'));

test('a command has its three streams and its exit status', async () => {
  await start();
  const session = await agents.exec(spec, { ...REQUEST, command: ['cat'] });
  const sent = 'x'.repeat(1_000_000);
  session.stdin.end(sent);
  expect(await text(session.stdout)).toBe(sent);
  expect(await text(session.stderr as Readable)).toBe('');
  expect(await session.exited).toBe(0);
});

test('a command with a terminal gets its size and signals', async () => {
  await start();
  const resized = await agents.exec(spec, { ...REQUEST, command: ['control'], terminal: { width: 80, height: 25 } });
  expect(resized.stderr).toBeUndefined();
  resized.resize(100, 40);
  expect(JSON.parse(await text(resized.stdout))).toEqual({ command: 'window-resize', args: { width: '100', height: '40' } });
  const signalled = await agents.exec(spec, { ...REQUEST, command: ['control'] });
  signalled.signal(15);
  expect(JSON.parse(await text(signalled.stdout))).toEqual({ command: 'signal', signal: 15 });
});

test('a command runs to its end with an agent that cannot wait for it', async () => {
  await start();
  guest.canWait = false;
  const session = await agents.exec(spec, { ...REQUEST, command: ['control'] });
  // The agent has been asked for the outcome by the time it answers two later requests.
  for (let count = 0; count < 2; count++) await agents.isReady(spec);
  expect(await Promise.race([session.exited, Promise.resolve('runs')])).toBe('runs');
  session.signal(15);
  expect(JSON.parse(await text(session.stdout))).toMatchObject({ signal: 15 });
  expect(await session.exited).toBe(0);
});

test('a guest that is too slow for the handshakes of one command runs a later one', async () => {
  await start();
  guest.isSlow = true;
  const echo = async (): Promise<string> => text((await agents.exec(spec, { ...REQUEST, command: ['echo', 'hello'] })).stdout);
  await expect(echo()).rejects.toThrow('does not answer');
  await until(async () => (await echo().catch(messageOf)) === 'hello\n', 10_000, 'a command to run');
});

test('recorded output goes to files of the host', async () => {
  await start();
  const output = { stdout: join(folder, 'out'), stderr: join(folder, 'err'), room: await makeRoom(join(folder, 'recorded')) };
  const session = await agents.exec(spec, { ...REQUEST, command: ['echo', 'hello'], output });
  expect(await session.exited).toBe(0);
  expect(await text(session.stdout)).toBe('');
  expect([readFileSync(output.stdout, 'utf8'), readFileSync(output.stderr, 'utf8')]).toEqual(['hello\n', '']);
});

test('a missing program is an exit status, as for containers', async () => {
  await start();
  expect(await (await agents.exec(spec, { ...REQUEST, command: ['nothing'] })).exited).toBe(127);
});

test('a command whose guest goes away ends with the error text of Incus', async () => {
  await start();
  const session = await agents.exec(spec, { ...REQUEST, command: ['cat'] });
  agents.disconnect(spec);
  await expect(session.exited).rejects.toThrow('Disconnected');
});

test('requests share a connection', async () => {
  await start();
  for (let count = 0; count < 5; count++) expect(await agents.isReady(spec)).toBe(true);
  expect(guest.handshakes).toBe(1);
});

test('the volume may be elsewhere since the first request', async () => {
  await start();
  expect(await agents.isReady(spec)).toBe(true);
  const there = join(folder, 'other');
  renameSync(spec.volumePath, there);
  const session = await agents.exec({ ...spec, volumePath: there }, { ...REQUEST, command: ['cat'] });
  session.stdin.end('moved');
  expect(await text(session.stdout)).toBe('moved');
});

test('files are a stream, from its first byte on', async () => {
  await start();
  const files = await agents.openFiles(spec);
  files.end(' and back');
  expect(await text(files)).toBe('hello and back');
});

test('without an agent the message says what is missing', async () => {
  expect(await agents.isReady(spec)).toBe(false);
  await expect(agents.state(spec)).rejects.toThrow("VM agent isn't currently running");
  expect(await agents.state(spec).catch(isEveryday)).toBe(true);
  await expect(agents.exec(spec, { ...REQUEST, command: ['true'] })).rejects.toThrow(
    'VM agent isn\'t currently running. This server had none for it. Install the package "incus-agent" and restart the instance',
  );
});

test('another server in the guest is not taken for the agent', async () => {
  const impostor = new FakeAgent({ ...identity, agent: makeCertificate('agent') });
  await impostor.listen(join(folder, 'run/vm1/agent'));
  await expect(agents.state(spec)).rejects.toThrow('The agent in the virtual machine does not answer: ');
  await impostor.close();
});

test('a malformed response of the agent is an error', async () => {
  await start();
  const unclear = 'The agent in the virtual machine does not answer: invalid response';
  for (const answer of ['', '[]', 'null', '{"metadata":{"memory":{"usage":"much"}}}', '{"metadata":{"network":[]}}']) {
    guest.answers.set('/1.0/state', answer);
    await expect(agents.state(spec)).rejects.toThrow(unclear);
  }
});

test('the question for memory reads one value, and refuses a long response', async () => {
  await start();
  guest.answers.set('/1.0/state', { memory: { usage: 4096 }, network: 'unread' });
  expect(await agents.memoryBytes(spec)).toBe(4096);
  guest.answers.set('/1.0/state', { memory: { usage: 4096 }, network: 'x'.repeat(300_000) });
  await expect(agents.memoryBytes(spec)).rejects.toThrow('its answer is too long');
});

test('metrics use Incus names', async () => {
  await start();
  guest.answers.set('/1.0/metrics', {
    cpu_seconds_total: [{ cpu: 'cpu0', cpu_seconds_user: 1.5, cpu_seconds_idle: 20 }],
    cpus: 0,
    disk: [{ device: 'sda', disk_read_bytes: 512, disk_reads_completed: 1 }],
    filesystem: [{ device: '/dev/sda2', mountpoint: '/', fstype: 'ext4', filesystem_size_bytes: 4096 }],
    memory: { memory_mem_total_bytes: 1024, memory_oom_kills: 2 },
    network: [{ device: 'eth0', network_transmit_bytes: 7 }],
    procs_total: 9,
    boot_time_seconds: 1_700_000_000,
  });
  const figures = await agents.figures(spec);
  expect(figures).toMatchObject({ cpus: 1, oomKills: 2, processes: 9, memoryBytes: { MemTotal: 1024 } });
  expect([figures.bootTimeSeconds, figures.timeSeconds]).toEqual([1_700_000_000, undefined]);
  expect(figures.cpuSeconds.filter(({ seconds }) => seconds > 0)).toEqual([
    { cpu: '0', mode: 'user', seconds: 1.5 },
    { cpu: '0', mode: 'idle', seconds: 20 },
  ]);
  expect(figures.disks).toEqual([{ device: 'sda', readBytes: 512, reads: 1, writtenBytes: 0, writes: 0 }]);
  expect(figures.filesystems[0]).toMatchObject({ type: 'ext4', mountpoint: '/', sizeBytes: 4096 });
  expect(figures.networks[0]).toMatchObject({ device: 'eth0', sentBytes: 7 });
});

test('the guest hears of changes', async () => {
  await start();
  await agents.notify(spec, { type: 'device', timestamp: '2024-01-01T00:00:00Z', metadata: { action: 'added', name: 'share' } });
  expect(guest.events).toMatchObject([{ type: 'device', metadata: { action: 'added', name: 'share' } }]);
});

asRoot('programs in a guest lose the guest API while it runs, also for the agent that starts next', async () => {
  await start();
  const without = { ...spec, config: { 'security.guestapi': 'false' } };
  await agents.followGuestApi(without, true);
  expect(guest.connection).toBeUndefined();
  const path = await writeAgentDirectory(spec, { identity, hostPort: 8443, agentPath: folder });
  const expected = { cid: 2, port: 8443, certificate: identity.host.certificate, dev_incus: false };
  const written = (): unknown => JSON.parse(readFileSync(join(path, 'agent.conf'), 'utf8'));
  await agents.followGuestApi(without, true);
  expect([guest.connection, written()]).toEqual([expected, expected]);
  await agents.followGuestApi(spec, false);
  expect([guest.connection, written()]).toEqual([expected, { ...expected, dev_incus: true }]);
});

test('certificates stay over starts, and those that do not work are replaced', async () => {
  const again = (): Promise<AgentIdentity> =>
    ConfinedTree.use(spec.volumePath, (volume) => readOrMakeIdentity(volume, makeCertificate, Date.now()));
  expect(await again()).toEqual(identity);
  // As a stock server makes it: for clients only.
  const stock = selfSignedCertificate({ commonName: 'root@host', usage: 'client' });
  writeFileSync(join(spec.volumePath, 'agent-client.crt'), stock.certificate);
  writeFileSync(join(spec.volumePath, 'agent-client.key'), stock.key);
  const next = await again();
  expect(next.agent).toEqual(identity.agent);
  expect(next.host.certificate).not.toBe(stock.certificate);
  writeFileSync(join(spec.volumePath, 'agent.key'), next.host.key);
  expect((await again()).agent.key).not.toBe(next.host.key);
});

test('the directory has what the agent and its scripts look for', async () => {
  const machine: VmSpec = {
    ...spec,
    config: { 'agent.nic_config': 'true', 'security.guestapi': 'false' },
    nics: [
      { device: 'lan/1', kind: 'bridged', name: 'eth5', hostName: '', hwaddr: '00:16:3E:AA:00:01', parent: 'br0', mtu: 1400, routes: [] },
    ],
    mounts: [{ device: 'data', source: '/srv', target: '/data', readonly: true, recursive: false }],
  };
  const files = filesOf(machine, { identity, hostPort: 8443, agentPath: '' });
  expect(JSON.parse(files['agent.conf'] ?? '')).toEqual({ cid: 2, port: 8443, certificate: identity.host.certificate, dev_incus: false });
  expect(JSON.parse(files['nics/lan%2F1.json'] ?? '')).toEqual({
    ...{ device_name: 'lan/1', nic_name: 'eth5', mac_address: '00:16:3e:aa:00:01', mtu: 1400 },
  });
  expect(JSON.parse(files['agent-mounts.json'] ?? '')).toEqual([
    { source: 'incus_data', target: '/data', fstype: '9p', options: ['trans=virtio,msize=33554432', 'ro'] },
  ]);
  expect(files['server.crt']).toBe(identity.host.certificate);
});

asRoot('the agent is copied when it has changed, and reported when it is missing', async () => {
  const content = { identity, hostPort: 8443, agentPath: folder };
  const path = await writeAgentDirectory(spec, content);
  expect(await whyNoAgent(spec)).toContain('incus-agent');
  writeFileSync(join(folder, 'incus-agent.linux.x86_64'), 'program');
  await writeAgentDirectory(spec, content);
  expect(await whyNoAgent(spec)).toContain('Wait until the guest has booted');
  const copy = join(path, 'incus-agent');
  const { ino, mode } = statSync(copy);
  expect(mode & 0o777).toBe(0o700);
  await writeAgentDirectory(spec, content);
  expect(statSync(copy).ino).toBe(ino);
  writeFileSync(join(folder, 'incus-agent.linux.x86_64'), 'newer program');
  await writeAgentDirectory(spec, content);
  expect(readFileSync(copy, 'utf8')).toBe('newer program');
});

test('a guest has the address that is configured, or one of its own', () => {
  expect(guestCid({ ...spec, config: { 'volatile.vsock_id': '4711' } })).toBe(4711);
  for (const reserved of ['2', '4294967295', 'x', ''])
    expect(guestCid({ ...spec, config: { 'volatile.vsock_id': reserved } })).toBe(guestCid(spec));
  expect(guestCid(spec)).not.toBe(guestCid({ ...spec, uuid: 'another' }));
});

test('the agent connects to a port in the guest, and a failure says why', async () => {
  await start();
  const connect = (port: number, signal = new AbortController().signal) => agents.connectPort(spec, { address: '::1', port }, signal);
  const connecting = new AbortController();
  const connection = await connect(7, connecting.signal);
  connecting.abort();
  expect(await text(connection.end(' and back'))).toBe('{"address":"::1","port":7} and back');
  await expect(connect(8)).rejects.toThrow('Failed to connect to [::1]:8 in the instance: connection refused');
  await expect(connect(7, AbortSignal.abort())).rejects.toThrow('no answer');
  guest.canForward = false;
  await expect(connect(7)).rejects.toThrow('its agent is too old');
});
