import { describe, expect, test } from '@jest/globals';
import { commandOf, type Device, devices, disk, given, nic, plan } from '../../../../../../test/fixtures/qemu-plan.js';
import type { QemuPlan } from './qemu-plan.js';
import { rawArguments } from '../options/raw-options.js';

describe('command line of QEMU', () => {
  test('the devices, names and places that the stock daemon gives a VM', () => {
    const found = devices(commandOf(plan()));
    // The first NIC is in the fifth port: images know it as enp5s0.
    expect(found.get('dev-incus_eth0')).toMatchObject({ driver: 'virtio-net-pci', bus: 'qemu_pcie4', addr: '00.0', netdev: 'incus_eth0' });
    expect(found.get('dev-incus_root')).toMatchObject({
      ...{
        driver: 'scsi-hd',
        bus: 'qemu_scsi.0',
        channel: '0',
        lun: '1',
        device_id: 'incus_root',
        drive: 'incus_root',
        serial: 'incus_root',
      },
      bootindex: '0',
    });
    expect(found.get('qemu_balloon')).toMatchObject({ driver: 'virtio-balloon-pci', bus: 'qemu_pcie0', addr: '00.0', multifunction: 'on' });
    expect(found.get('qemu_serial')).toMatchObject({ driver: 'virtserialport', name: 'org.linuxcontainers.incus' });
    expect(found.get('qemu_scsi')).toMatchObject({ driver: 'virtio-scsi-pci', bus: 'qemu_pcie1' });
    expect(found.get('qemu_gpu')).toMatchObject({ driver: 'virtio-vga', bus: 'qemu_pcie3' });
    expect([...found.keys()].filter((id) => /^qemu_pcie\d/.test(id))).toHaveLength(5 + 8);
  });

  test('only the root disk is locked', () => {
    const words = commandOf(plan({ disks: [disk('root', { isOwn: true }), disk('shared')] }));
    const nodes = given(words, '-blockdev').map((text) => JSON.parse(text) as Device);
    expect(nodes.filter((node) => 'locking' in node).map((node) => [node['node-name'], node['locking']])).toEqual([
      ['incus_root', 'auto'],
      ['incus_shared', 'off'],
    ]);
  });

  test('the memory of an emulated guest does not end with 64 pages, and is the same again where it arrives', () => {
    const sizes = (more: Partial<QemuPlan>, config = {}): string[] => given(commandOf(plan({ config, disks: [], nics: [] }, more)), '-m');
    expect(sizes({ accelerator: 'kvm' })).toEqual(['size=1048576K']);
    expect(sizes({ accelerator: 'tcg' })).toEqual(['size=1048584K']);
    expect(sizes({ accelerator: 'tcg' }, { 'limits.memory.hugepages': 'true' })).toEqual(['size=1048576K']);
    const layout = { ports: 13, topology: { cpus: 1, maxcpus: 1 }, memoryBytes: 1048584 * 1024, places: {} };
    expect(sizes({ accelerator: 'kvm', layout, memoryBytes: layout.memoryBytes })).toEqual(['size=1048584K']);
  });

  test('directories, by the program that serves them or by QEMU itself', () => {
    const mount = { source: '/srv/a,b', target: '/a', readonly: true, recursive: false };
    const shares = [
      { spec: { ...mount, device: 'fast' }, socket: 'fast.socket' },
      { spec: { ...mount, device: 'old', bus: '9p' as const }, socket: undefined },
    ];
    const words = commandOf(plan({}, { shares }));
    expect(devices(words).get('dev-incus_fast')).toMatchObject({ driver: 'vhost-user-fs-pci', tag: 'incus_fast' });
    expect(devices(words).get('dev-incus_old')).toMatchObject({ driver: 'virtio-9p-pci', mount_tag: 'incus_old', fsdev: 'incus_old' });
    expect(given(words, '-fsdev')).toEqual(['local,id=incus_old,path=/srv/a,,b,security_model=none,readonly=on']);
  });

  test('QEMU drops its rights by the option that its version has', () => {
    const options = (version: string): string[][] =>
      ['-runas', '-run-with'].map((option) => given(commandOf(plan({}, { version })), option));
    expect(options('9.0.2')).toEqual([['65534:65534'], []]);
    expect(options('10.0.2')).toEqual([[], ['user=65534:65534']]);
  });

  test('a saved VM comes back as the same type, with its memory modules in their places', () => {
    const memorySlots = { roomBytes: 2 ** 30, modules: [{ slot: 0, addr: 2 ** 32, size: 2 ** 27 }] };
    const layout = { ports: 13, topology: { cpus: 1 }, memoryBytes: 2 ** 30, memorySlots, machineType: 'pc-q35-7.2', places: {} };
    const words = commandOf(plan({ disks: [], nics: [] }, { layout, memorySlots }));
    expect(given(words, '-machine')[0]).toMatch(/^type=pc-q35-7\.2,/);
    expect(given(words, '-m')).toEqual(['size=1048576K,slots=8,maxmem=2097152K']);
    expect(devices(words).get('qemu_dimm0')).toMatchObject({ driver: 'pc-dimm', slot: '0', addr: `${2 ** 32}` });
  });

  test('a NIC on the USB bus takes no port, and a disk gets its I/O thread', () => {
    const words = commandOf(plan({ nics: [nic('eth0', { bus: 'usb' })], disks: [disk('root', { bus: 'virtio-blk', threads: 4 })] }));
    expect(devices(words).get('dev-incus_eth0')).toMatchObject({ driver: 'usb-net', bus: 'qemu_usb.0' });
    expect(devices(words).get('dev-incus_root')).toMatchObject({ bus: 'qemu_pcie4', iothread: 'io-incus_root' });
    expect(given(words, '-object')).toContain('{"qom-type":"iothread","id":"io-incus_root","thread-pool-max":4}');
  });

  test('firmware tables name Incus', () => {
    expect(given(commandOf(plan()), '-smbios')).toEqual([
      'type=1,manufacturer=Linux Containers,product=Incus,uuid=u-u-i-d',
      'type=2,manufacturer=LinuxContainers,product=Incus',
    ]);
  });

  test('the boot order follows boot.priority', () => {
    const specs = { disks: [disk('root'), disk('iso', { kind: 'cdrom', bootPriority: 10 })], nics: [nic('eth0', { bootPriority: 5 })] };
    const found = devices(commandOf(plan(specs)));
    expect(['iso', 'eth0', 'root'].map((name) => found.get(`dev-incus_${name}`)?.['bootindex'])).toEqual(['0', '1', '2']);
  });

  test('no text of a user adds an option', () => {
    const evil = 'a,script=/bin/sh,x';
    const words = commandOf(
      plan(
        { nics: [nic(evil, { hostName: evil, hwaddr: evil })], disks: [disk(evil)], name: evil },
        { firmwareStrings: ['/r/a,path=/etc/shadow'], logFile: '-monitor' },
      ),
    );
    expect(given(words, '-name')).toEqual(['guest=a,,script=/bin/sh,,x']);
    expect(given(words, '-smbios').at(-1)).toBe('type=11,path=/r/a,,path=/etc/shadow');
    const netdev = JSON.parse(given(words, '-netdev')[0] ?? '') as Device;
    expect(netdev).toMatchObject({ ifname: evil, script: 'no', downscript: 'no' });
    // QEMU takes letters, digits and a few signs only.
    expect(netdev['id']).toMatch(/^incus_[\w-]+$/);
  });

  test('hardware of the host, and no text of a user among its properties', () => {
    const evil = 'a","x-vga":"on,b';
    const card = { device: evil, index: 0, source: { address: '0000:01:00.0' }, isVga: true };
    const sound = { device: evil, index: 1, source: { address: '0000:01:00.1' }, isVga: false };
    const part = { device: 'part', index: 0, source: { part: 'uuid' }, isVga: false };
    const found = [...devices(commandOf(plan({}, { functions: [card, sound, part] }))).values()].filter(
      ({ driver }) => driver === 'vfio-pci',
    );
    expect(found).toMatchObject([
      { host: '0000:01:00.0', 'x-vga': 'on', bus: 'qemu_pcie5', addr: '00.0', multifunction: 'on' },
      { host: '0000:01:00.1', bus: 'qemu_pcie5', addr: '00.1' },
      { id: 'dev-incus_part', sysfsdev: '/sys/bus/mdev/devices/uuid' },
    ]);
    expect(found.map(({ id }) => String(id)).every((id) => /^dev-incus_[\w.-]+$/.test(id))).toBe(true);
    expect(new Set(found.map(({ id }) => id)).size).toBe(3);
  });

  test('the same rules for old firmware, its own kernel and a host without KVM', () => {
    const old = devices(commandOf(plan({ config: { 'security.csm': 'true' } })));
    expect(old.get('qemu_scsi')).toMatchObject({ bus: 'pcie.0' });
    expect(old.get('dev-incus_eth0')).toMatchObject({ bus: 'qemu_pcie4' });
    const words = commandOf(
      plan({ config: { 'raw.qemu': '-kernel /boot/vmlinuz -append "quiet ro"' } }, { accelerator: 'tcg', firmware: undefined }),
    );
    expect(words.slice(-6, -1)).toEqual(['-kernel', '/boot/vmlinuz', '-append', 'quiet ro', '-vnc']);
    expect(given(words, '-cpu')).toEqual(['max']);
    // The kernel has index 0.
    expect(devices(words).get('dev-incus_root')).toMatchObject({ bootindex: '1' });
  });
});

test('raw.qemu.conf changes, adds and removes options', () => {
  const conf = `
    # What others see
    [device "qemu_gpu"]
    driver = "virtio-gpu-pci"
    max_outputs = 2
    addr =
    [memory]
    size = 2G
    [device "qemu_tablet"]
    [device "extra"]
    driver = pvpanic
    [smbios][1]
    product = "a,b"`;
  const words = commandOf(plan({ config: { 'raw.qemu.conf': conf, 'raw.qemu': '-no-hpet' } }));
  const found = devices(words);
  expect(found.get('qemu_gpu')).toEqual({ driver: 'virtio-gpu-pci', id: 'qemu_gpu', max_outputs: '2', bus: 'qemu_pcie3' });
  expect([found.has('qemu_tablet'), found.get('extra')]).toEqual([false, { id: 'extra', driver: 'pvpanic' }]);
  expect(given(words, '-m')).toEqual(['size=2G']);
  expect(given(words, '-smbios')[1]).toBe('type=2,manufacturer=LinuxContainers,product=a,,b');
  expect(words.slice(-3, -1)).toEqual(['-no-hpet', '-vnc']);
  expect(() => commandOf(plan({ config: { 'raw.qemu.conf': 'a = b' } }))).toThrow('expected a section such as');
  expect(() => commandOf(plan({ config: { 'raw.qemu.conf': '[memory]\nlarge' } }))).toThrow('expected key = value');
});

test('a [global] section changes one of ours by its index, or adds a whole property', () => {
  const conf = '[global][1]\nvalue = "1"\n[global]\nICH9-LPC.noreboot = "off"\n[global]\ndriver = "a"\nproperty = "b"\nvalue = "c"';
  expect(given(commandOf(plan({ config: { 'raw.qemu.conf': conf } })), '-global')).toEqual([
    ...['driver=ICH9-LPC,property=disable_s3,value=1', 'driver=ICH9-LPC,property=disable_s4,value=1'],
    ...['ICH9-LPC.noreboot=off', 'driver=a,property=b,value=c'],
  ]);
});

test('raw.qemu is split as by a shell', () => {
  expect(rawArguments(` -a  'b c' "d \\" \\x" e\\ f '' `)).toEqual(['-a', 'b c', 'd " \\x', 'e f', '']);
  expect(rawArguments(undefined)).toEqual([]);
  expect(() => rawArguments(`-a 'b`)).toThrow('not closed');
});

test('security.nesting=false hides the virtualization extensions of the CPU', () => {
  expect(given(commandOf(plan({ config: { 'security.nesting': 'false' } })), '-cpu')).toEqual(['host,svm=off,vmx=off']);
  expect(given(commandOf(plan()), '-cpu')).toEqual(['host']);
});

test.each([
  ['', true, ['unix:qemu.vnc,id=qemu_vnc']],
  ['', false, []],
  ['-vnc :1,password=on', true, [':1,password=on', 'unix:qemu.vnc,id=qemu_vnc']],
  ['-display egl-headless', true, ['unix:qemu.vnc,id=qemu_vnc']],
  ['-spice gl=on', true, []],
  ['-display gtk,gl=es', true, []],
])('with raw.qemu "%s" and VNC in QEMU %s, the VNC servers are %j', (raw, hasVnc, servers) => {
  expect(given(commandOf(plan({ config: { 'raw.qemu': raw } }, { hasVnc })), '-vnc')).toEqual(servers);
});
