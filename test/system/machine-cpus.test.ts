/**
 * Claim: what is read from a running QEMU starts a second one that takes over its state, with the same CPUs, flags and NUMA nodes.
 * Method: two real QEMUs with nothing but CPUs and memory, which never run an instruction.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, expect, jest, test } from '@jest/globals';
import { connectToSocket } from '@incus/drivers/host/sockets/unix-connection.js';
import type { VmSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { hostFlags, requireSameCpu } from '@incus/drivers/instance/qemu/hardware/cpu-flags.js';
import {
  presentTopology,
  runningCpuOf,
  type Topology,
  topologyOf,
  TopologySchema,
} from '@incus/drivers/instance/qemu/hardware/cpu-topology.js';
import { cpuWords } from '@incus/drivers/instance/qemu/command-line/cpu-options.js';
import { setCpus } from '@incus/drivers/instance/qemu/hotplug/live-limits.js';
import { presentMemory, setMemory } from '@incus/drivers/instance/qemu/hardware/vm-memory.js';
import { machineMemory, memoryWords } from '@incus/drivers/instance/qemu/command-line/memory-options.js';
import type { QemuHost } from '@incus/drivers/instance/qemu/host/qemu-host.js';
import { listed } from '@incus/drivers/instance/qemu/options/qemu-options.js';
import { QmpClient } from '@incus/drivers/instance/qemu/monitor/qmp-client.js';
import { machinesAreUsable } from '../fixtures/machine.js';
import { describeIf, testIf } from '../fixtures/skip.js';
import { TWO_SOCKETS, twoSocketTree } from '../fixtures/two-sockets.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(120_000);

const MIB = 2 ** 20;
const directory = mkdtempSync(join(tmpdir(), 'incus-ts-cpus-'));
const processes: ChildProcess[] = [];
let started = 0;

const hostOf = (architecture: string): QemuHost =>
  ({ ...TWO_SOCKETS, architecture, program: `qemu-system-${architecture}`, accelerator: 'tcg', memoryBytes: 4096 * MIB }) as QemuHost;
const [X86, ARM] = [hostOf('x86_64'), hostOf('aarch64')];
const specOf = ({ architecture }: QemuHost, config: object, more: object = {}): VmSpec =>
  ({ id: 1, architecture, config: { 'limits.memory': '32MiB', ...config }, ...more }) as unknown as VmSpec;

/** @param from The QEMU whose state it is to take. @param more Further options. */
async function start(host: QemuHost, spec: VmSpec, from?: QmpClient, more: readonly string[] = []): Promise<QmpClient> {
  const saved = from === undefined ? undefined : TopologySchema.parse(await presentTopology(from));
  const memory = from === undefined ? { bootBytes: 32 * MIB, slots: { roomBytes: 512 * MIB, modules: [] } } : await presentMemory(from);
  const planned = await topologyOf(spec, host, saved, twoSocketTree);
  // Both made-up nodes are the first one of this host.
  const hostNodes = existsSync('/sys/devices/system/node/node0') ? planned.hostNodes?.map(() => [0]) : undefined;
  const topology: Topology = { ...planned, hostNodes };
  const plan = {
    spec,
    hardware: { isWindows: false },
    accelerator: 'tcg',
    topology,
    memoryBytes: memory.bootBytes,
    memorySlots: memory.slots,
    layout: saved,
  } as const;
  const socket = `monitor${++started}`;
  const words = [
    ...['-S', '-nodefaults', '-display', 'none', '-qmp', `unix:${socket},server=on,wait=off`, '-device', 'virtio-balloon-pci'],
    ...listed('-machine', host === ARM ? 'virt' : 'q35', machineMemory(plan)),
    ...[...cpuWords(plan), ...memoryWords(plan), ...more, ...(from === undefined ? [] : ['-incoming', 'defer'])],
  ];
  processes.push(spawn(host.program, words, { cwd: directory, stdio: ['ignore', 'ignore', 'inherit'] }));
  // The socket exists before QEMU listens on it.
  const connected: Socket[] = [];
  const connects = (): Promise<boolean> =>
    connectToSocket(directory, socket).then(
      (opened) => connected.push(opened) > 0,
      () => false,
    );
  await until(connects, 30_000, 'QEMU to listen');
  return QmpClient.open(connected[0]!);
}

async function migrate(host: QemuHost, spec: VmSpec, from: QmpClient): Promise<QmpClient> {
  const to = await start(host, spec, from);
  const uri = `unix:${join(directory, `state${started}`)}`;
  await to.run('migrate-incoming', { uri });
  await from.run('migrate', { uri });
  const isDone = async (): Promise<boolean> => (await to.run<{ readonly status: string }>('query-migrate')).status === 'completed';
  await until(isDone, 60_000, 'the state to arrive');
  return to;
}

afterEach(async () => {
  const running = processes.splice(0).filter(({ exitCode }) => exitCode === null);
  await Promise.all(running.filter((child) => child.kill('SIGKILL')).map((child) => once(child, 'exit')));
});
afterAll(() => rmSync(directory, { recursive: true }));

describeIf(machinesAreUsable(), 'needs root and QEMU on x86_64')('the CPUs of a VM in a second QEMU', () => {
  test('a named model and a gap among the CPUs survive two migrations', async () => {
    const cpuModel = { baseline: 'kvm64', flags: ['avx', 'xsave', '-cx16'] };
    const first = await start(X86, specOf(X86, {}, { cpuModel }));
    await first.run('device_add', { driver: 'kvm64-x86_64-cpu', id: 'late', 'socket-id': 0, 'core-id': 3, 'thread-id': 0 });
    const { model: _model, ...before } = await presentTopology(first);
    expect(before).toMatchObject({ cpus: 2, maxcpus: 8, sockets: 1, cores: 8, afterGap: [{ place: { 'core-id': 3 } }] });
    expect(['avx', 'avx2', 'cx16'].filter((flag) => before.flags?.includes(flag))).toEqual(['avx']);
    const third = await migrate(X86, specOf(X86, {}), await migrate(X86, specOf(X86, {}), first));
    expect(await presentTopology(third)).toMatchObject({ ...before, model: expect.stringMatching(/^kvm64,/) });
    expect((await runningCpuOf(third, X86)).isPlain).toBe(false);
  });

  test('a target that lacks flags is refused with their names, and one with more flags adds none', async () => {
    const spec = specOf(X86, {});
    const source = await start(X86, spec, undefined, ['-global', 'max-x86_64-cpu.aes=off']);
    const { flags } = await presentTopology(source);
    expect((await hostFlags(X86)).offered).toContain('aes');
    expect((await runningCpuOf(source, X86)).isPlain).toBe(true);
    expect((await presentTopology(await start(X86, spec, source))).flags).toEqual(flags);
    const older = await start(X86, spec, source, ['-global', 'max-x86_64-cpu.avx2=off', '-global', 'max-x86_64-cpu.fma=off']);
    await expect(requireSameCpu(older, flags)).rejects.toThrow('This server lacks the CPU flags avx2, fma,');
    await expect(topologyOf(spec, X86, { cpus: 1, flags: ['avx99'] })).rejects.toThrow('lacks the CPU flag avx99,');
  });

  test('NUMA nodes, their binding and added memory survive a migration', async () => {
    const config = { 'limits.cpu': '0-7' };
    const source = await start(X86, specOf(X86, config));
    for (const size of ['160MiB', '288MiB']) await setMemory(source, specOf(X86, { ...config, 'limits.memory': size }), X86);
    const memoryOf = async (monitor: QmpClient): Promise<unknown> => ({
      backends: new Set(await monitor.run<readonly object[]>('query-memdev')),
      nodes: (await monitor.run<readonly { readonly data: { readonly node: number } }[]>('query-memory-devices')).map(
        ({ data }) => data.node,
      ),
    });
    const before = await memoryOf(source);
    expect(before).toMatchObject({ nodes: [0, 1] });
    const policies = (await source.run<readonly { readonly policy: string }[]>('query-memdev')).map(({ policy }) => policy);
    expect(policies).toEqual(Array(4).fill(existsSync('/sys/devices/system/node/node0') ? 'bind' : 'default'));
    const target = await migrate(X86, specOf(X86, config), source);
    expect(await memoryOf(target)).toEqual(before);
    const nodes = [{ cpus: [0, 1, 2, 3] }, { cpus: [4, 5, 6, 7] }];
    expect(await presentTopology(target)).toMatchObject({ sockets: 2, cores: 2, threads: 2, nodes });
  });

  const hasArm = spawnSync(ARM.program, ['--version']).error === undefined;
  testIf(hasArm, 'needs qemu-system-aarch64')('on arm64 the CPUs survive a migration, and their number cannot change', async () => {
    const spec = specOf(ARM, { 'limits.cpu': '2' });
    const target = await migrate(ARM, spec, await start(ARM, spec));
    expect(await presentTopology(target)).toMatchObject({ cpus: 2, maxcpus: 2, model: 'max', flags: expect.arrayContaining(['sve']) });
    expect((await runningCpuOf(target, ARM)).flags).toContain('sve');
    await expect(setCpus(target, specOf(ARM, { 'limits.cpu': '3' }), ARM)).rejects.toThrow('running VM on aarch64. Stop the VM first');
  });
});
