import { describe, expect, test } from '@jest/globals';
import { TWO_SOCKETS, twoSocketTree } from '../../../../../../test/fixtures/two-sockets.js';
import { commonFlags } from '../../capabilities/cpu-features.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { withSameFlags } from './cpu-option.js';
import { pinsOf } from './cpu-placement.js';
import { addressableBy, type Topology, topologyOf, TopologySchema } from './cpu-topology.js';
import { cpuWords } from '../command-line/cpu-options.js';
import type { QemuHost } from '../host/qemu-host.js';

const GiB = 2 ** 30;
const HOST = { ...TWO_SOCKETS, accelerator: 'kvm', memoryBytes: 64 * GiB, addressBits: 46 } as QemuHost;
const hardware = { isWindows: false };
const spec = (config: object, more: object = {}): VmSpec => ({ id: 1, architecture: 'x86_64', config, ...more }) as VmSpec;
const booted = (config: object, more: object = {}): Promise<Topology> => topologyOf(spec(config, more), HOST, undefined, twoSocketTree);
const words = async (config: object, more: object = {}): Promise<string> =>
  cpuWords({ hardware, spec: spec(config, more), accelerator: 'kvm', topology: await booted(config, more) }).join(' ');

describe('the CPUs of a VM that boots', () => {
  test.each([
    ['', '-cpu host -smp cpus=1,maxcpus=8'],
    ['12', '-cpu host -smp cpus=12,maxcpus=12'],
    ['sockets=2,cores=4,threads=2', '-cpu host,topoext=on -smp cpus=16,sockets=2,cores=4,threads=2'],
    ['cores=3', '-cpu host -smp cpus=3,sockets=1,cores=3,threads=1'],
    // Both threads of two cores, one core of each socket, and an uneven set.
    ['0-1,4-5', '-cpu host,topoext=on -smp cpus=4,sockets=1,cores=2,threads=2'],
    ['0,2', '-cpu host -smp cpus=2,sockets=2,cores=1,threads=1'],
    ['0-1,4', '-cpu host -smp cpus=3,sockets=1,cores=3,threads=1'],
  ])('limits.cpu=%s gives %s', async (limit, expected) => {
    expect(await words({ 'limits.cpu': limit })).toBe(expected);
  });

  test('on arm64 there is no room for more', async () => {
    expect(await words({ 'limits.cpu': '2' }, { architecture: 'aarch64' })).toBe('-cpu host -smp cpus=2');
  });

  test('pins leave the topology to raw.qemu where that has one', async () => {
    expect(await words({ 'limits.cpu': '0-3', 'raw.qemu': '-smp sockets=4' })).toBe('-cpu host -smp cpus=4');
  });

  test('the threads of a core are neighbours in the guest', async () => {
    const pins = await pinsOf(spec({ 'limits.cpu': '0-7' }), HOST, twoSocketTree);
    expect(pins?.map(({ cpu }) => cpu)).toEqual([0, 4, 1, 5, 2, 6, 3, 7]);
  });

  test('a CPU or a node that the host lacks is refused', async () => {
    await expect(booted({ 'limits.cpu': '7-8' })).rejects.toThrow('Unavailable CPUs requested: 7-8');
    await expect(booted({ 'limits.cpu.nodes': '0,2' })).rejects.toThrow('no NUMA node 2');
  });

  test('no spelling of a flag wins over security.nesting=false', async () => {
    const cpuModel = { baseline: 'EPYC-v2', flags: ['+svm', 'avx2', '-x2apic', 'hv_time', 'phys-bits=42'] };
    expect(await words({ 'security.nesting': 'false' }, { cpuModel })).toContain(
      '-cpu EPYC-v2,avx2=on,x2apic=off,hv-time=on,phys-bits=42,svm=off,vmx=off ',
    );
  });

  test('a named model has 40 address bits', () => {
    const bits = (baseline: string): number => addressableBy(spec({}, { cpuModel: { baseline, flags: [] } }), HOST).addressBits;
    expect([bits('kvm64'), bits('host')]).toEqual([40, 46]);
  });
});

describe('NUMA', () => {
  test.each([
    [{}, undefined],
    [{ 'limits.cpu.nodes': '1' }, [[1]]],
    [{ 'limits.cpu.nodes': '0-1' }, [[0, 1]]],
    [{ 'limits.cpu.nodes': 'balanced' }, [[1]]],
    [{ 'limits.cpu': '2-3', 'limits.cpu.nodes': '0' }, [[1]]],
    [{ 'limits.cpu': '0,2', 'raw.qemu': '-numa node' }, [[0, 1]]],
  ])('with %j the memory is bound to %j', async (config, hostNodes) => {
    expect((await booted(config)).hostNodes).toEqual(hostNodes);
  });

  test('pins on two nodes give the guest two nodes, which together have all memory', async () => {
    const config = { 'limits.cpu': '0-3', 'limits.memory': '3GiB', 'limits.memory.hugepages': 'true' };
    expect(await booted(config)).toMatchObject({
      nodes: [
        { bytes: 2 * GiB, cpus: [0, 1] },
        { bytes: GiB, cpus: [2, 3] },
      ],
      hostNodes: [[0], [1]],
    });
  });

  test('a resumed VM is bound to the nodes that the target has', async () => {
    const oneNode = { ...HOST, numaNodes: new Map([[0, HOST.cpus]]) };
    const resumed = async (config: object): Promise<Topology> =>
      topologyOf(spec(config), oneNode, TopologySchema.parse({ maxcpus: 4, ...(await booted(config)) }), twoSocketTree);
    expect(await resumed({ 'limits.cpu': '0-3' })).toMatchObject({ sockets: 2, nodes: [{}, {}], hostNodes: [[0], [0]] });
    expect((await resumed({ 'limits.cpu.nodes': '0-1' })).hostNodes).toEqual([[0]]);
    expect((await resumed({ 'limits.cpu.nodes': '1' })).hostNodes).toBeUndefined();
  });
});

describe('a VM that resumes', () => {
  test("from the state of an earlier version has the host's model, whatever its group says", async () => {
    const given = spec({}, { cpuModel: { baseline: 'kvm64', flags: [] } });
    const topology = await topologyOf(given, HOST, { cpus: 2, maxcpus: 4 });
    expect(cpuWords({ hardware, spec: given, accelerator: 'tcg', topology })).toEqual(['-cpu', 'max', '-smp', 'cpus=2,maxcpus=4']);
  });

  test('gains no flag, and loses the options that this QEMU does not know', () => {
    const here = { offered: ['avx', 'avx2', 'sse2'], known: new Set(['avx', 'avx2', 'sse2']) };
    expect(withSameFlags('host,fred=off,tsc-freq=2G', ['avx', 'sse2'], here)).toBe('host,tsc-freq=2G,avx2=off');
  });

  test('saved state can add no option and no device other than a CPU', () => {
    const hostile = [
      { model: '-kernel' },
      { afterGap: [{ driver: 'loader', place: {} }] },
      { afterGap: [{ driver: 'max-x86_64-cpu', place: { id: 1 } }] },
    ];
    expect(hostile.filter((more) => TopologySchema.safeParse({ cpus: 1, maxcpus: 1, ...more }).success)).toEqual([]);
  });
});

test('the common flags are those of every server with KVM that a generic model can have', () => {
  const host = (isEmulated: boolean, ...flags: string[]) => ({ architecture: 'x86_64', isEmulated, flags });
  const hosts = [host(false, 'sse2', 'avx2', 'avx', 'intel-pt'), host(false, 'avx', 'sse2', 'intel-pt'), host(true, 'sse2')];
  expect(commonFlags(hosts)).toEqual(['avx', 'sse2']);
});
