import { expect, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import { ovfText } from '../../../../../test/fixtures/images/foreign-disks.js';
import { holds } from '../../../../../test/simulation/holds.js';
import { Seeded } from '../../../../../test/simulation/seeded.js';
import { diskFormatOf } from '../disks/disk-format.js';
import { partitionTableOf } from '../disks/partition-table.js';
import { bootDiskFirst, type Guest, GuestSchema } from './guest.js';
import { readOvf } from './ovf.js';
import { Report } from './report.js';

const read = async (text: string): Promise<Guest> => GuestSchema.parse((await readOvf(Buffer.from(text)))[0]);
const PLAIN = ovfText({ disks: ['a.vmdk', 'b.vmdk', 16] });

test.each([
  [{}, undefined],
  [{ firmware: 'bios' }, 'bios'],
  [{ firmware: 'efi', 'bootOptions.efiSecureBootEnabled': 'false' }, 'efi'],
  [{ firmware: 'efi', 'bootOptions.efiSecureBootEnabled': 'true' }, 'secure-boot'],
  [{ firmware: 'efi', 'uefi.secureBoot.enabled': 'TRUE' }, 'secure-boot'],
])('the settings %j of VMware mean the firmware %s', async (settings, firmware) => {
  expect((await read(ovfText({ disks: [], settings }))).firmware?.value).toBe(firmware);
});

test.each([
  ['windows2019srv_64Guest', true],
  ['winXPProGuest', true],
  ['darwin19_64Guest', false],
])('the guest type %s is Windows: %s', async (osType, isWindows) => {
  expect((await read(ovfText({ disks: [], osType }))).isWindows?.value).toBe(isWindows);
});

test('OVF 2 from VirtualBox is read, with the disks in the order of their addresses', async () => {
  const disk = (id: string, address: number): string =>
    `<StorageItem><sasd:AddressOnParent>${address}</sasd:AddressOnParent><sasd:HostResource>/disk/${id}</sasd:HostResource><sasd:ResourceType>17</sasd:ResourceType></StorageItem>`;
  const nic = '<EthernetPortItem><epasd:ResourceType>10</epasd:ResourceType></EthernetPortItem>';
  const text = `<Envelope><References><File ovf:id="f1" ovf:href="data.vmdk" ovf:size="7"/><File ovf:id="f2" ovf:href="boot.vmdk"/></References>
    <DiskSection><Disk ovf:diskId="d1" ovf:fileRef="f1"/><Disk ovf:diskId="d2" ovf:fileRef="f2"/></DiskSection>
    <VirtualSystem ovf:id="desk"><OperatingSystemSection><vbox:OSType>Windows11_64</vbox:OSType></OperatingSystemSection>
    <VirtualHardwareSection>${disk('d1', 1)}${disk('d2', 0)}${nic}${nic}
    <Item><rasd:AllocationUnits>MegaBytes</rasd:AllocationUnits><rasd:ResourceType>4</rasd:ResourceType><rasd:VirtualQuantity>4096</rasd:VirtualQuantity></Item>
    </VirtualHardwareSection><vbox:Machine><Hardware><Firmware type="EFI"/></Hardware></vbox:Machine></VirtualSystem></Envelope>`;
  expect(await read(text)).toMatchObject({
    name: { value: 'desk' },
    memoryBytes: { value: 4 * 1024 ** 3 },
    firmware: { value: 'efi' },
    isWindows: { value: true },
    disks: [{ file: 'boot.vmdk' }, { file: 'data.vmdk', fileBytes: 7 }],
    nics: [{}, {}],
  });
});

test('the internal networks of VirtualBox stay apart, its TPM is read, and its ISO is reported', async () => {
  const nic = '<Item><Connection>Internal</Connection><ResourceType>10</ResourceType></Item>';
  const adapter = (name: string): string =>
    `<Adapter enabled="true"><DisabledModes><NATNetwork name="off"/></DisabledModes><InternalNetwork name="${name}"/></Adapter>`;
  const guest = await read(`<Envelope><References><File ovf:id="f1" ovf:href="tools.iso"/></References>
    <DiskSection><Disk ovf:diskId="iso1" ovf:fileRef="f1"/></DiskSection><VirtualSystem ovf:id="wall">
    <VirtualHardwareSection>${nic}${nic}<Item><HostResource>/disk/iso1</HostResource><ResourceType>15</ResourceType></Item></VirtualHardwareSection>
    <vbox:Machine><Hardware><TrustedPlatformModule type="v2_0"/><Network>${adapter('lan')}${adapter('dmz')}</Network></Hardware></vbox:Machine>
    </VirtualSystem></Envelope>`);
  expect(guest).toMatchObject({ disks: [], nics: [{ network: 'Internal:lan' }, { network: 'Internal:dmz' }], tpm: { value: '' } });
  expect(new Report(guest).finish().find(({ source }) => source.includes('tools.iso'))?.result).toContain('The medium is not imported');
});

test('the boot order chooses the root disk, and drives that name one empty disk stay apart', async () => {
  const drive =
    '<Item><InstanceID>9</InstanceID><Parent>3</Parent><AddressOnParent>3</AddressOnParent><ResourceType>17</ResourceType><HostResource>ovf:/disk/vmdisk2</HostResource></Item>';
  const text = PLAIN.replace('</VirtualHardwareSection>', `${drive}$&<vmw:BootOrderSection vmw:instanceId="5" vmw:type="disk"/>`);
  expect(bootDiskFirst(await read(text)).map(({ file, bytes }) => file ?? bytes)).toEqual(['b.vmdk', 'a.vmdk', 16 * 2 ** 20, 16 * 2 ** 20]);
});

test('each VM of a collection has its own disks and items', async () => {
  const system = (name: string, disk: number): string =>
    `<VirtualSystem ovf:id="${name}"><VirtualHardwareSection><Item><ResourceType>17</ResourceType><HostResource>ovf:/disk/vmdisk${disk}</HostResource></Item></VirtualHardwareSection></VirtualSystem>`;
  const text = PLAIN.replace(
    /<VirtualSystem .*<\/VirtualSystem>/s,
    `<VirtualSystemCollection>${system('web', 0)}${system('db', 1)}</VirtualSystemCollection>`,
  );
  const guests = await readOvf(Buffer.from(text));
  expect(guests.map(({ disks }) => disks.map(({ file }) => file))).toEqual([['a.vmdk'], ['b.vmdk']]);
  expect(guests.map(({ items }) => items.some(({ value }) => value === 'db'))).toEqual([false, true]);
});

test('elements and attributes that the reader does not know are reported, and passwords are hidden', async () => {
  const unknown = '<x:NewSection x:mode="fast"><x:Knob>11</x:Knob></x:NewSection>';
  const secret = '<ProductSection><Property ovf:key="root" ovf:password="true" ovf:value="hunter2"/></ProductSection>';
  const rows = new Report(await read(PLAIN.replace('</VirtualSystem>', `${unknown}${secret}$&`))).finish();
  expect(rows).toContainEqual({ source: 'NewSection: mode=fast, Knob=11', outcome: 'omitted', result: 'Not imported' });
  expect(rows).toContainEqual(expect.objectContaining({ source: expect.stringContaining('Property "root"'), outcome: 'omitted' }));
  expect(JSON.stringify(rows)).not.toContain('hunter2');
});

test('an appliance in several sizes gets its default size', async () => {
  const cpus = (size: string, count: number): string =>
    `<Item ovf:configuration="${size}"><InstanceID>1</InstanceID><ResourceType>3</ResourceType><VirtualQuantity>${count}</VirtualQuantity></Item>`;
  const sizes =
    '<DeploymentOptionSection><Configuration ovf:id="s"/><Configuration ovf:id="l" ovf:default="true"/></DeploymentOptionSection>';
  const text = PLAIN.replace('<VirtualSystem ', `${sizes}$&`).replace('</VirtualHardwareSection>', `${cpus('s', 1)}${cpus('l', 8)}$&`);
  expect((await read(text)).cpus?.value).toBe(8);
});

test.each([
  ['an entity of a DTD', PLAIN.replace('<Envelope', '<!DOCTYPE e [<!ENTITY x "y">]>$&').replace('&amp;', '&x;'), 'Invalid OVF'],
  ['very deep nesting', '<a>'.repeat(100_000), 'Invalid OVF'],
  ['a disk with a parent', PLAIN.replace('<Disk ', '$&ovf:parentRef="x" '), 'only the changes'],
  ['files in chunks', PLAIN.replace('<File ', '$&ovf:chunkSize="9" '), 'split into chunks'],
])('a description with %s is refused', async (_, text, message) => {
  await expect(read(text)).rejects.toThrow(message);
});

test('a damaged description is refused as invalid, or gives a valid guest', async () => {
  const tokens = PLAIN.split(/(?<=[>"])|(?=[<"])/);
  const odd = ['', '-1', '1e9', '9'.repeat(30), 'constructor', 'byte * 2^9999', '../x'];
  const outcomes = new Set<string>();
  for (let seed = 1; seed <= 500; seed++) {
    const random = new Seeded(seed);
    const changed = tokens.map((token) => (random.chance(0.006) ? random.pick(random.chance(0.7) ? odd : tokens) : token));
    const outcome = await read(changed.join('')).then(
      () => 'read',
      (error: unknown) => (error instanceof Fault ? error.kind : `${String(error)} for seed ${seed}`),
    );
    outcomes.add(outcome);
  }
  expect([...outcomes].sort()).toEqual(['invalid', 'read']);
});

holds('random bytes behind the signatures of a partition table give a size, and no disk format', (random) => {
  const head = Buffer.from(Array.from({ length: random.between(512, 3000) }, () => random.pick([0, 0, 1, 0xee, 0xff])));
  for (const entry of [0, 1, 2, 3]) head[446 + entry * 16] = 0;
  head.write('\x55\xaaEFI PART', 510, 'latin1');
  expect(partitionTableOf(head)?.bytesMin).toBeGreaterThanOrEqual(512);
  expect(diskFormatOf({ head, tail: head.subarray(-512) })).toBeUndefined();
});
