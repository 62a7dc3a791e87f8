import { execFileSync } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { createReadStream, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, describe, expect } from '@jest/globals';
import { converted, DISK_BYTES, FORMATS, ovfText, packOva, rawDisk } from '../../../../../test/fixtures/images/foreign-disks.js';
import { lacks, testUnless } from '../../../../../test/fixtures/skip.js';
import { fileDisk } from '../../disk/disk-file.js';
import { unpackImage } from '../packing/image-unpack.js';
import { writeDisk } from '../disks/disk-image.js';
import { readImageMetadata } from '../packing/image-metadata.js';
import { type ReceivedImage, receiveImage } from '../packing/image-upload.js';
import { convertForeign, type ForeignOptions } from './foreign-image.js';
import { furtherDisksOf } from './further-disks.js';
import { roomFor } from '../../../../../test/fixtures/disk-room.js';

let folder: string;
beforeAll(() => void (folder = mkdtempSync(join(tmpdir(), 'incus-ts-foreign-'))));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const test = testUnless(lacks('qemu-img', 'sfdisk', 'xz', 'bzip2', 'zstd', 'lz4'));

let raw: string;
beforeAll(() => {
  raw = rawDisk(join(folder, 'source'));
  for (const name of Object.keys(FORMATS)) converted(raw, name);
});

const hashOf = (...files: readonly string[]): string =>
  files.reduce((hash, file) => hash.update(readFileSync(file)), createHash('sha256')).digest('hex');

/** Runs a script in the directory of the disks. @returns The file `out` */
function made(script: string): string {
  execFileSync('sh', ['-ec', `rm -f out; ${script}`], { cwd: folder, stdio: 'pipe' });
  return join(folder, 'out');
}

function holding(data: Buffer | string): string {
  writeFileSync(join(folder, 'out'), data);
  return join(folder, 'out');
}

async function imported(file: string, options: Partial<ForeignOptions> = {}): Promise<ReceivedImage> {
  const received = await receiveImage(createReadStream(file), { contentType: undefined, stagingFolder: folder });
  const result = await convertForeign(received, { filename: basename(file), architecture: 'x86_64', ...options });
  if (result === undefined) throw new Error('No foreign disk');
  return result.image;
}

async function rootDiskOf(image: ReceivedImage): Promise<string> {
  const volume = mkdtempSync(join(folder, 'volume-'));
  await unpackImage(image, volume);
  return join(volume, 'root.img');
}

const propertiesOf = async (file: string, options: Partial<ForeignOptions> = {}): Promise<Record<string, string>> =>
  (await readImageMetadata((await imported(file, options)).metadataPath)).metadata.properties;

describe.each(Object.keys(FORMATS))('%s', (name) => {
  test('gives the same disk with its holes, and a fingerprint that covers the files', async () => {
    const image = await imported(join(folder, name));
    expect(image.fingerprint).toBe(hashOf(image.metadataPath, image.rootfsPath ?? ''));
    const disk = await rootDiskOf(image);
    expect(hashOf(disk)).toBe(hashOf(raw));
    expect(statSync(disk).blocks * 512).toBeLessThan(DISK_BYTES / 2);
  });

  test('is refused when it is cut short', async () => {
    const whole = readFileSync(join(folder, name));
    // Files may end in padding, which is no loss.
    const used = whole.findLastIndex((byte) => byte !== 0);
    for (const bytes of [Math.floor(used / 2), used - 1000])
      await expect(imported(holding(whole.subarray(0, bytes)))).rejects.toThrow('cut short');
  });
});

test.each([
  'gzip -1 <disk.raw >out',
  'xz -0 <disk.qcow2 >out',
  'bzip2 <sparse.vmdk >out',
  'zstd <fixed.vhd >out',
  'lz4 <disk.vdi >out',
  'tar --format=oldgnu -Sczf out disk.raw',
  'tar --format=posix -Scf out ./disk.raw',
  'echo text >README; tar -cf out README disk.vhdx',
])('the disk is found after "%s"', async (script) => {
  expect(hashOf(await rootDiskOf(await imported(made(script))))).toBe(hashOf(raw));
});

test('the same disk gets the same fingerprint, whatever its name and compression', async () => {
  const { fingerprint } = await imported(join(folder, 'disk.raw'));
  expect((await imported(made('gzip -1 <disk.raw >out'))).fingerprint).toBe(fingerprint);
  expect((await imported(raw, { architecture: 'arm64' })).fingerprint).not.toBe(fingerprint);
});

test.each(['extended_l2=on', 'compression_type=zstd -c', 'compat=0.10', 'cluster_size=512', 'preallocation=metadata'])(
  'a qcow2 file with %s is accepted whole and refused without its end',
  async (option) => {
    const file = converted(raw, 'option', `-O qcow2 -o ${option}`);
    expect(hashOf((await imported(file)).rootfsPath ?? '')).toBe(hashOf(file));
    await expect(imported(made('head -c -100000 option >out'))).rejects.toThrow('cut short');
  },
);

test('a differencing VHD is refused', async () => {
  const data = readFileSync(join(folder, 'dynamic.vhd'));
  for (const footer of [0, data.length - 512]) data.writeUInt32BE(4, footer + 60);
  await expect(imported(holding(data))).rejects.toThrow('only the changes to a parent disk');
});

test.each([
  ['qemu-img create -f qcow2 -b disk.raw -F raw out', 'refers to another file'],
  ['qemu-img create -f qcow2 -o data_file=data out 1M', 'refers to another file'],
  ['qemu-img create -f vmdk -b sparse.vmdk -F vmdk out', 'refers to another file'],
  ['qemu-img create -f vmdk -o subformat=twoGbMaxExtentSparse split.vmdk 1M; mv split-s001.vmdk out', 'refers to another file'],
  ['qemu-img create -f vmdk -o subformat=monolithicFlat out 1M', 'Import the "-flat.vmdk" file'],
  ['qemu-img create -f qcow2 --object secret,id=s,data=x -o encrypt.format=aes,encrypt.key-secret=s out 1M', 'is encrypted'],
  ['qemu-img create -f qed out 1M', 'format "qed" are not supported'],
  ['genisoimage -quiet -o out disk.qcow2', 'incus storage volume import'],
  ['printf "PK\\003\\004" >out', 'zip archive'],
  ['echo "<!DOCTYPE html>" >out', 'web page'],
  ['echo "<Envelope/>" >out', 'tar -cf vm.ova'],
  ['tar -cf out disk.raw disk.vdi', 'holds 2 disks'],
  ['gzip -1 <disk.raw | head -c -9 >out', 'ends early'],
])('the result of "%s" is refused with the next step', async (script, message) => {
  await expect(imported(made(script))).rejects.toThrow(message);
});

test('data without a signature is a disk only if its name says so', async () => {
  const file = holding(Buffer.concat([Buffer.alloc(2048, 1), randomBytes(2048)]));
  await expect(imported(file)).rejects.toThrow('metadata.yaml');
  expect(hashOf(await rootDiskOf(await imported(file, { filename: 'data.raw' })))).toBe(hashOf(file));
});

test('an image that has a disk among its files stays an image', async () => {
  await expect(imported(made('echo >metadata.yaml; tar -cf out disk.raw metadata.yaml'))).rejects.toThrow('No foreign disk');
});

test.each(['gzip -1 <disk.raw >out', 'cp disk.vdi out'])('the disk limit of a project ends the work after "%s"', async (script) => {
  await expect(imported(made(script), { room: roomFor(400_000) })).rejects.toThrow('disk limit of the project');
});

test('a conversion can be cancelled', async () => {
  const cancel = new AbortController();
  const options = { signal: cancel.signal, onProgress: (): void => cancel.abort(new Error('Cancelled')) };
  await expect(imported(raw, options)).rejects.toThrow('Cancelled');
});

test.each([
  ['label: dos\n,,L\n', 'x86_64', 'true'],
  ['label: gpt\n,,L\n', 'x86_64', 'true'],
  ['label: dos\n,,U\n', 'x86_64', undefined],
  ['label: gpt\n,,U\n', 'x86_64', undefined],
  ['label: dos\n,,L\n', 'aarch64', undefined],
])('a disk with the table %j for %s gets security.csm=%s', async (table, architecture, csm) => {
  const file = converted(rawDisk(join(folder, 'table'), table), 'table.vmdk', '-O vmdk');
  expect((await propertiesOf(file, { architecture }))['defaults.security.csm']).toBe(csm);
});

describe('an OVA', () => {
  test('brings its hardware, and its further disks behind a valid qcow2 file', async () => {
    const second = rawDisk(join(folder, 'second'), '');
    made('qemu-img convert -O vmdk second second.vmdk; gzip -f second.vmdk');
    const ova = packOva(folder, {
      disks: ['stream.vmdk', 'second.vmdk.gz', 8],
      osType: 'windows9_64Guest',
      settings: { firmware: 'bios' },
    });
    const image = await imported(ova);
    expect((await readImageMetadata(image.metadataPath)).metadata.properties).toEqual({
      description: 'Shop & stock',
      os: 'Windows',
      'defaults.limits.cpu': '2',
      'defaults.limits.memory': '768MiB',
      'defaults.security.csm': 'true',
      'defaults.security.secureboot': 'false',
      imported_from: 'ova',
      'requirements.cdrom_cloud_init': 'true',
    });
    execFileSync('qemu-img', ['check', '-q', image.rootfsPath ?? '']);
    expect(hashOf(await rootDiskOf(image))).toBe(hashOf(raw));
    const [disk, empty] = await furtherDisksOf(image);
    expect(empty).toBe(8 * 1024 ** 2);
    const volume = mkdtempSync(join(folder, 'volume-'));
    if (typeof disk === 'object') await writeDisk(disk, fileDisk(volume));
    expect(hashOf(join(volume, 'root.img'))).toBe(hashOf(second));
  });

  test.each([
    ['a wrong checksum', (text: string) => text.replace(/\w{64}\n$/, '0'.repeat(64)), 'checksum of "stream.vmdk" differs'],
    ['a missing file', (text: string) => `${text}SHA1(more.vmdk)= 00\n`, 'lacks its file "more.vmdk"'],
    ['an unknown algorithm', (text: string) => `${text}MD5(vm.ovf)= 00\n`, 'Invalid line in the manifest'],
  ])('is refused for %s in its manifest', async (_, change, message) => {
    await expect(imported(packOva(folder, { disks: ['stream.vmdk'] }, change))).rejects.toThrow(message);
  });
});

test('a disk of an OVA gets the capacity that its description states', async () => {
  writeFileSync(join(folder, 'large.ovf'), ovfText({ disks: ['disk.qcow2'] }).replace('capacity="4"', 'capacity="6"'));
  const disk = readFileSync(await rootDiskOf(await imported(made('tar -cf out large.ovf disk.qcow2'))));
  expect(disk.equals(Buffer.concat([readFileSync(raw)], 6 * 1024 ** 2))).toBe(true);
});
