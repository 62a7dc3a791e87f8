import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { join } from 'node:path';
import type { Instance } from '@incus/api/instances/instance.js';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { pciSpecs } from '@incus/drivers/instance/spec/host-device.js';
import { DaemonSlice } from '../../../../../../test/fixtures/daemon-slice.js';
import { FakeHardware } from '../../../../../../test/fixtures/hardware.js';
import { type InstanceDrivers, InstanceDriversOf } from '../../../drivers/instance-drivers.port.js';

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
});
afterAll(() => slice.dispose());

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
  expect(await started('c2', { nictype: 'sriov', parent: 'ibp1', name: 'ib7' })).toBe('');
  expect(specOf('c2').nics).toMatchObject([{ kind: 'physical', name: 'ib7', parent: 'ibv1', virtualFunction: { parent: 'ibp1' } }]);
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
