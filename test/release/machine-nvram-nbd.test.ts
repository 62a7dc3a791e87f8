/** UEFI variables and NBD on an empty machine, which runs only its firmware. Every request goes through the other member. */
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { inspectProcess } from '@incus/drivers/host/kernel/detached.js';
import { QmpClient } from '@incus/drivers/instance/qemu/monitor/qmp-client.js';
import { type Client, programOf, stockClient70, type TestDaemon } from '../fixtures/daemon.js';
import { machinesAreUsable } from '../fixtures/machine.js';
import { startMembers } from '../fixtures/machine-members.js';
import { describeIf } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(180_000);
const WAIT_MS = 120_000;
const stock: Client = stockClient70() === undefined ? 'ours' : '7.0';
const ROOT = 'pool virtual-machine/v1';
const IN_USE = 'is in use by an NBD client';
/** OVMF's setup program. */
const SETUP = 'Fv(7cb8bdc9-f8eb-4f34-aaea-3ee4af6516a1)/FvFile(462caa21-7614-4503-836e-8ab6f4662331)';

let entry: TestDaemon;
let owner: TestDaemon;
const listeners: ChildProcess[] = [];

const ok = (line: string, client: Client = 'ours', input = ''): string => entry.ok(line.split(' '), { client, input }).trim();
const refusal = (line: string): string => entry.incus(line.split(' '), { client: 'ours' }).stderr;
const put = (data: unknown): string => JSON.stringify({ data, attributes: ['NON_VOLATILE', 'BOOTSERVICE_ACCESS', 'RUNTIME_ACCESS'] });
const flashPath = (): string => join(owner.dir, 'virtual-machines/v1/qemu.nvram');

interface Listener {
  readonly path: string;
  readonly output: () => string;
  readonly process: ChildProcess;
}

async function listen(line: string, client: Client = 'ours'): Promise<Listener> {
  const env = { ...process.env, TMPDIR: entry.dir, INCUS_DIR: entry.dir, INCUS_CONF: join(entry.dir, `client-${client}`) };
  const child = spawn(programOf(client), line.split(' '), { env });
  listeners.push(child);
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += chunk.toString()));
  await until(() => output.includes('\n'), WAIT_MS, 'the client to listen');
  expect(output).toMatch(/^NBD listening on \/\S+\n$/);
  return { path: output.slice(output.indexOf('/'), -1), output: () => output, process: child };
}

/** A client that stays connected. It chooses an export, because QEMU limits the time for a handshake. */
async function attach({ path }: Listener, name = ''): Promise<Socket> {
  const socket = connect(path).on('error', () => socket.destroy());
  expect(String(await Promise.race([once(socket, 'data'), once(socket, 'close')]))).toMatch(/^NBDMAGIC/);
  socket.write(`\0\0\0\x01IHAVEOPT\0\0\0\x01\0\0\0${String.fromCharCode(name.length)}${name}`);
  await once(socket, 'data');
  return socket;
}

async function nbdRefusal(line: string): Promise<string> {
  const listener = await listen(line);
  const socket = connect(listener.path).on('error', () => socket.destroy());
  await once(listener.process, 'close');
  return listener.output();
}

/** Fails when `read -P` finds another pattern. */
const qemuIo = ({ path }: Listener, command: string, name = ''): string =>
  execFileSync(
    'qemu-io',
    [...(command.startsWith('read') ? ['-r'] : []), '-f', 'raw', '-c', command, `nbd+unix:///${name}?socket=${path}`],
    {
      ...{ encoding: 'utf8', stdio: 'pipe', timeout: WAIT_MS },
    },
  );

async function askQemu<T>(command: string, args = {}): Promise<T> {
  const monitor = await QmpClient.open(connect(join(owner.dir, 'test.qmp')));
  return monitor.run<T>(command, args).finally(() => monitor.close());
}

/** Writes through the device, as the guest would. */
async function guestWrites(device: string, range: string): Promise<void> {
  expect(await askQemu('human-monitor-command', { 'command-line': `qemu-io -d dev-incus_${device} "write ${range}"` })).toBe('');
}

async function expectNoExport(): Promise<void> {
  await until(() => !readdirSync(join(owner.dir, 'run/v1')).join().includes('export'), WAIT_MS, 'the export to end');
  for (const query of ['block-exports', 'block-jobs', 'named-block-nodes', 'fdsets'])
    expect(JSON.stringify(await askQemu(`query-${query}`))).not.toContain('export_');
}

const diskServers = (): number =>
  readdirSync('/proc')
    .map((pid) => inspectProcess(Number(pid))?.argv ?? [])
    .filter((argv) => argv.some((word) => /(^|\/)qemu-nbd$/.test(word)) && argv.at(-1)?.startsWith(owner.dir)).length;

describeIf(machinesAreUsable(), 'needs root and QEMU on x86_64')('an empty virtual machine', () => {
  beforeAll(async () => {
    [entry, owner] = await startMembers('nbd');
    ok('create --empty --vm v1 --target m2 -d root,size=16MiB -c limits.memory=128MiB');
    entry.ok(['config', 'set', 'v1', `raw.qemu=-qmp unix:${owner.dir}/test.qmp,server=on,wait=off`]);
    for (const name of ['data', 'spare']) ok(`storage volume create pool ${name} --type=block size=16MiB --target m2`);
    ok('storage volume attach pool data v1');
  });

  afterEach(() => {
    for (const listener of listeners.splice(0)) listener.kill('SIGKILL');
  });

  afterAll(async () => {
    if (!owner.isRunning) await owner.launch();
    owner.incus(['stop', '--force', 'v1']);
    for (const daemon of [entry, owner]) await daemon.discard();
  });

  test('a damaged NVRAM is reported and can be rebuilt', () => {
    ok('low-level nvram set v1 Old=01 --format=hex');
    writeFileSync(flashPath(), readFileSync(flashPath()).fill(1, 72, 80));
    expect(refusal('low-level nvram list v1')).toContain('rebuild-nvram');
    ok('low-level repair v1 rebuild-nvram', stock);
    expect(refusal('low-level nvram get v1 Old')).toContain('Variable not found');
  });

  test('variables are changed all together or not at all', () => {
    ok('low-level nvram set v1 MTC:Mine=kept --format=binary --attributes=3', stock);
    expect(ok('low-level nvram get v1 MTC:Mine --format=efivarfs')).toBe('\x03\0\0\0kept');
    const before = readFileSync(flashPath());
    expect(refusal(`low-level nvram set v1 MTC:Mine= Timeout=${put(-1)}`)).toContain('Invalid UEFI variable "Timeout"');
    expect(readFileSync(flashPath()).equals(before)).toBe(true);
    const option = put({ active: true, category: 'boot', description: 'Written', paths: [[SETUP]] });
    ok(`low-level nvram set v1 Boot0042=- BootNext=${put('Boot0042')} Timeout=${put(0)}`, 'ours', option);
    expect(ok('low-level nvram list v1 --format=json')).toBe(ok('low-level nvram list v1 --format=json', stock));
  });

  test('disks of a stopped machine are written and read', async () => {
    expect(qemuIo(await listen(`storage volume nbd ${ROOT} --writable`, stock), 'write -P 1 1M 2M')).toContain('wrote');
    expect(qemuIo(await listen('storage volume nbd pool data --writable'), 'write -P 2 1M 2M')).toContain('wrote');
    const readOnly = await listen(`storage volume nbd ${ROOT}`);
    expect(() => qemuIo(readOnly, 'write 1M 1M')).toThrow(/read-only|Permission denied/);
    expect(qemuIo(await listen(`storage volume nbd ${ROOT}`), 'read -P 1 1M 2M')).toContain('read');
  });

  test('a stopped machine stays as it is while a client is connected', async () => {
    const root = await listen(`storage volume nbd ${ROOT}`);
    await attach(root);
    for (const line of ['start v1', 'delete v1', 'move v1 --target m1']) expect(refusal(line)).toContain(`Instance "v1" ${IN_USE}`);
    root.process.kill('SIGKILL');
    await until(() => diskServers() === 0, WAIT_MS, 'qemu-nbd to end');
    await attach(await listen('storage volume nbd pool data'));
    expect(refusal('start v1')).toContain(`Volume "data" ${IN_USE}`);
  });

  test('clients of a running machine see one point in time, and the blocks that have changed', async () => {
    ok('start v1');
    ok('low-level bitmap create v1 since', stock);
    await guestWrites('root', '-P 3 4M 64k');
    const all = await listen('low-level nbd v1');
    await attach(all, 'root');
    const options = `driver=nbd,path=${all.path},export=root,x-dirty-bitmap=qemu:dirty-bitmap:since`;
    const map = execFileSync('qemu-img', ['map', '--output=json', '--image-opts', options], { encoding: 'utf8' });
    expect((JSON.parse(map) as { data: boolean }[]).filter(({ data }) => !data)).toMatchObject([{ start: 4 << 20, length: 64 << 10 }]);
    for (const device of ['root', 'data']) await guestWrites(device, '-P 9 1M 1M');
    qemuIo(all, 'read -P 1 1M 2M', 'root');
    qemuIo(all, 'read -P 2 1M 2M', 'data');
    expect(refusal('config device remove v1 data')).toContain(IN_USE);
    expect(refusal('storage volume set pool data size=32MiB')).toContain('exported by NBD');
    ok('config set v1 user.note=allowed');
    expect(refusal('stop v1 --stateful')).toContain('while an NBD client is connected');
    expect(await nbdRefusal('storage volume nbd pool data')).toContain(IN_USE);
    ok('pause v1');
    all.process.kill('SIGKILL');
    await expectNoExport();
    ok('start v1');
    ok('storage volume set pool data size=32MiB');
    qemuIo(await listen('storage volume nbd pool data', stock), 'read -P 9 1M 1M');
    expect(await nbdRefusal(`storage volume nbd ${ROOT} --writable`)).toContain('requires the instance be stopped');
  });

  test('the firmware boots the written entry, and its own changes can be read', async () => {
    const log = join(owner.dir, 'logs/v1/console.log');
    await until(
      () => existsSync(log) && readFileSync(log, 'latin1').includes('starting Boot0042 "Written"'),
      WAIT_MS,
      'the firmware to start the entry',
    );
    expect(refusal('low-level nvram get v1 BootNext')).toContain('Variable not found');
    expect(ok('low-level nvram get v1 MTC:Mine --format=binary', stock)).toBe('kept');
    expect(ok('low-level nvram list v1 -c v')).toMatch(/PciRoot\(0x0\)\/Pci\(.*\/Scsi\(0x0,0x1\)/);
    expect(refusal('low-level nvram unset v1 Timeout')).toContain('running VMs');
  });

  test('a killed daemon leaves no export behind, and bitmaps survive it', async () => {
    await attach(await listen('low-level nbd v1', stock), 'root');
    await attach(await listen('storage volume nbd pool spare --writable'));
    expect(refusal('storage volume delete pool spare')).toContain(IN_USE);
    expect(diskServers()).toBe(1);
    await owner.crash();
    await until(() => diskServers() === 0, WAIT_MS, 'qemu-nbd to end');
    await owner.launch();
    await expectNoExport();
    await until(() => refusal(`storage volume bitmap show ${ROOT} since`) === '', WAIT_MS, 'the member to be reached');
    for (const client of ['ours', stock] as const)
      expect(ok(`storage volume bitmap list ${ROOT} -f csv`, client)).toBe('since,1114112,65536,YES,NO,NO,NO');
    expect(refusal(`storage volume bitmap create ${ROOT} since`)).toContain('already exists');
    expect(refusal(`storage volume bitmap create ${ROOT} odd --granularity=1000`)).toContain('power of two');
    ok(`storage volume bitmap delete ${ROOT} since`);
    expect(refusal(`storage volume bitmap show ${ROOT} since`)).toContain('not found');
  });

  test('a disk with an I/O thread is exported only by a QEMU that survives it', async () => {
    ok('config device add v1 spare disk pool=pool source=spare io.bus=virtio-blk io.threads=2');
    const { qemu } = await askQemu<{ qemu: { major: number } }>('query-version');
    if (qemu.major < 9) expect(await nbdRefusal('storage volume nbd pool spare')).toContain('needs QEMU 9.0');
    else expect(qemuIo(await listen('storage volume nbd pool spare'), 'read -P 0 0 1M')).toContain('read');
  });

  test('the end of the machine disconnects its clients', async () => {
    const socket = await attach(await listen(`storage volume nbd ${ROOT}`));
    ok('delete --force v1');
    await until(() => socket.closed, WAIT_MS, 'the connection to end');
    expect(owner.log).not.toContain('NBD export failed');
  });
});
