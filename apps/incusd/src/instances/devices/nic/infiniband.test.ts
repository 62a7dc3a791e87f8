import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { join } from 'node:path';
import type { Instance } from '@incus/api/instances/instance.js';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { pciSpecs } from '@incus/drivers/instance/spec/host-device.js';
import { DaemonSlice } from '../../../../../../test/fixtures/daemon-slice.js';
import { FakeHardware } from '../../../../../../test/fixtures/hardware.js';
import { type InstanceDrivers, InstanceDriversOf } from '../../drivers/instance-drivers.port.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  const hardware = new FakeHardware(join(slice.dir, 'hardware'));
  const card = '/sys/devices/card';
  port(hardware, 'ibp1', card, 0);
  hardware.file(`${card}/sriov_numvfs`, '1');
  port(hardware, 'ibv1', `${card}/virtfn0`, 1);
  hardware.file('/sys/class/net/eth9/type', '1');
  ethernetCard(hardware, 3, '1017', ['0x1003', '0x1002']);
  ethernetCard(hardware, 4, '1019', ['0x1002']);
  ethernetCard(hardware, 5, '1021', ['0x1003']);
});
afterAll(() => slice.dispose());

/** The interface `pfN` on PCI bus and NUMA node N. @param functions The flags of its virtual functions; those that are up are in use. */
function ethernetCard(hardware: FakeHardware, bus: number, product: string, functions: readonly string[]): void {
  const folder = `/sys/bus/pci/devices/0000:0${bus}:00.0`;
  hardware.pci(`0000:0${bus}:00.0`, { id: ['15b3', product] });
  const files = { sriov_numvfs: functions.length, numa_node: bus, [`net/pf${bus}/type`]: 1 };
  for (const [file, value] of Object.entries(files)) hardware.file(`${folder}/${file}`, String(value));
  hardware.link(`/sys/class/net/pf${bus}/device`, folder);
  for (const [id, flags] of functions.entries()) hardware.file(`${folder}/virtfn${id}/net/pf${bus}v${id}/flags`, flags);
}

/** An InfiniBand interface that is down, with the three device files of its port. */
function port(hardware: FakeHardware, name: string, folder: string, number: number): void {
  const files = { type: '32', dev_port: '0', dev_id: '0x0', flags: '0x1002' };
  for (const place of [`${folder}/net/${name}`, `/sys/class/net/${name}`])
    for (const [file, text] of Object.entries(files)) hardware.file(`${place}/${file}`, text);
  hardware.link(`/sys/class/net/${name}/device`, folder);
  hardware.link(`${folder}/infiniband/mlx5_${number}`, '/sys/class/infiniband');
  for (const [file, minor] of [
    [`infiniband_mad/issm${number}`, 64],
    [`infiniband_mad/umad${number}`, 0],
    [`infiniband_verbs/uverbs${number}`, 192],
  ] as const) {
    hardware.file(`${folder}/${file}/dev`, `231:${minor + number}`);
    hardware.file(`${folder}/${file}/port`, '1');
  }
}

const started = async (name: string, device: object, type = 'container'): Promise<string> => {
  const devices = { fast: { type: 'infiniband', ...device } };
  const answer = await slice.ask('POST', '/1.0/instances', { name, type, source: { type: 'none' }, devices, start: true });
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
};

function specOf(name: string, type = 'container'): InstanceSpec {
  const spec = (slice.get<InstanceDrivers>(InstanceDriversOf.token as never).get(type as never) as FakeDriver).specs.get(name);
  if (spec === undefined) throw new Error(`${name} never started`);
  return spec;
}

const filesOf = (name: string): string[] => specOf(name).mounts.flatMap(({ made, target }) => (made?.kind === 'node' ? [target] : []));

test('a container gets a physical InfiniBand interface with the device nodes of its port', async () => {
  const hwaddr = '4a:c8:f9:1b:aa:57:ef:19';
  expect(await started('c1', { nictype: 'physical', parent: 'ibp1', hwaddr, mtu: '2044' })).toBe('');
  expect(specOf('c1').nics).toMatchObject([
    { device: 'fast', kind: 'physical', name: 'ib0', parent: 'ibp1', hwaddr: '', portAddress: hwaddr, mtu: 2044 },
  ]);
  expect(filesOf('c1')).toEqual(['issm0', 'umad0', 'uverbs0'].map((file) => `/dev/infiniband/${file}`));
  await slice.outcome(await slice.ask('PUT', '/1.0/instances/c1/state', { action: 'stop', force: true }));
  const { config } = (await slice.ok('GET', '/1.0/instances/c1')) as Instance;
  expect(Object.keys(config).filter((key) => key.startsWith('volatile.fast.'))).toEqual(['volatile.fast.name']);
});

test('a container gets an SR-IOV virtual function of an InfiniBand interface', async () => {
  expect(await started('c2', { nictype: 'sriov', parent: 'ibp1', name: 'ib7', port_guid: 'AA:11:22:33:44:55:66:77' })).toBe('');
  expect(specOf('c2').nics).toMatchObject([{ kind: 'physical', name: 'ib7', parent: 'ibv1', virtualFunction: { parent: 'ibp1' } }]);
  expect(specOf('c2').nics[0]?.virtualFunction?.portGuid).toBe('aa:11:22:33:44:55:66:77');
  expect(filesOf('c2')).toEqual(['issm1', 'umad1', 'uverbs1'].map((file) => `/dev/infiniband/${file}`));
});

test('a VM gets an InfiniBand card by PCI passthrough', async () => {
  expect(await started('v1', { nictype: 'physical', parent: 'ibp1' }, 'virtual-machine')).toBe('');
  const vm = specOf('v1', 'virtual-machine');
  expect(vm.type === 'virtual-machine' && pciSpecs(vm)).toEqual([{ device: 'fast', kind: 'interface', wanted: { parent: 'ibp1' } }]);
});

test('a parent that is not an InfiniBand interface is refused', async () => {
  const refusal = 'Failed to start device "fast": Specified infiniband device "eth9" not found';
  expect(await started('c3', { nictype: 'physical', parent: 'eth9' })).toContain(refusal);
  expect(await started('c4', { nictype: 'physical', parent: 'ibp1', hwaddr: '00:16:3e:00:00:01' })).toContain('either 8 or 20 bytes');
});

test('an SR-IOV NIC selects its card, keeps it while the instance runs, and follows a new selection', async () => {
  const nic = { type: 'nic', nictype: 'sriov', vendorid: '15b3' };
  const change = async (name: string, body: object): Promise<void> => void (await slice.ok('PATCH', `/1.0/instances/${name}`, body));
  const expectCard = (name: string, parent: string, id: number): void =>
    expect(specOf(name).nics).toMatchObject([{ parent: `${parent}v${id}`, virtualFunction: { parent } }]);
  expect(await started('s1', nic)).toBe('');
  expectCard('s1', 'pf4', 0);
  await change('s1', { config: { 'limits.cpu.nodes': '3' } });
  expectCard('s1', 'pf4', 0);
  await change('s1', { devices: { fast: { type: 'nic', nictype: 'sriov', pci: '03:00.0' } } });
  expectCard('s1', 'pf3', 1);
  // The NUMA node of the instance counts more than the share of free functions.
  await change('s1', { devices: { fast: nic } });
  expectCard('s1', 'pf3', 1);
  await slice.outcome(await slice.ask('PUT', '/1.0/instances/s1/state', { action: 'stop', force: true }));
  expect(((await slice.ok('GET', '/1.0/instances/s1')) as Instance).config).not.toHaveProperty(['volatile.fast.last_state.vf.parent']);
  expect(await started('s2', { ...nic, productid: '1021' })).toContain('All virtual functions of the matching network cards');
  expect(await started('s3', { ...nic, vendorid: '8086' })).toContain('No network card with virtual functions matches');
});

test('a project with a list of networks cannot select a card', async () => {
  const config = { restricted: 'true', 'restricted.devices.nic': 'allow', 'restricted.networks.access': 'pf3' };
  await slice.ok('POST', '/1.0/projects', { name: 'tenant', config: { ...config, 'features.profiles': 'true' } });
  const devices = { fast: { type: 'nic', nictype: 'sriov', pci: '04:00.0' } };
  const { error } = await slice.ask('POST', '/1.0/profiles?project=tenant', { name: 'fast', devices });
  expect(error).toContain('instead of selecting a card');
});
