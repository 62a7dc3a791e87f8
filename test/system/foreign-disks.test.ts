/** Foreign disks through a real daemon and both clients. No guest boots here: see test/release/foreign-disks.test.ts. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import { stockClient, TestDaemon } from '../fixtures/daemon.js';
import { converted, DISK_BYTES, packOva, rawDisk } from '../fixtures/images/foreign-disks.js';

const folder = mkdtempSync(join(tmpdir(), 'incus-ts-foreign-'));
const [raw, data] = [rawDisk(join(folder, 'boot')), rawDisk(join(folder, 'data'), '')];
const [vmdk, dataVmdk] = [converted(raw, 'stream.vmdk'), converted(data, 'data.vmdk', '-O vmdk')];
const ova = packOva(folder, { disks: ['stream.vmdk', 'data.vmdk', 8], settings: { firmware: 'bios' } });
const stock = { client: stockClient() === undefined ? 'ours' : 'stock' } as const;

let daemon: TestDaemon;
const incus = (line: string, options = {}): string => daemon.ok(line.split(' '), { client: 'ours', ...options }).trim();
const refusal = (line: string): string => daemon.incus(line.split(' '), { client: 'ours' }).stderr;
const volumes = (): string[] => readdirSync(join(daemon.dir, 'storage-pools/default/custom'));
const holds = (volume: string, file: string): boolean =>
  readFileSync(join(daemon.dir, 'storage-pools/default', volume, 'root.img')).equals(readFileSync(file));
const shell = (script: string): void => void execFileSync('sh', ['-ec', script], { cwd: folder });

beforeAll(async () => {
  daemon = await TestDaemon.start({ name: 'foreign-disks' });
  incus('storage create default dir');
  incus(`profile device add default root disk path=/ pool=default size=${DISK_BYTES}`);
  shell(`printf 'architecture: x86_64\\ncreation_date: 1\\n' >metadata.yaml; tar -cf metadata.tar metadata.yaml`);
});

afterAll(async () => {
  await daemon.dispose();
  rmSync(folder, { recursive: true, force: true });
});

test('an OVA becomes a VM with its hardware and all its disks, also after an export and an import', () => {
  expect(refusal(`image import ${ova} --alias first`)).toContain('source=agent:config');
  expect(refusal(`image import ${ova}`)).toContain('same fingerprint');
  const exported = mkdtempSync(join(folder, 'exported-'));
  incus(`image export first ${exported}`);
  incus('image delete first');
  const [metadata, rootfs] = ['.tar', '.qcow2'].map((end) =>
    join(exported, readdirSync(exported).find((name) => name.endsWith(end)) ?? ''),
  );
  incus(`image import ${metadata} ${rootfs} --alias shop`, stock);
  incus('create shop v1 -c limits.cpu=1', stock);
  const { type, config, devices } = JSON.parse(incus('query /1.0/instances/v1')) as Instance;
  expect(type).toBe('virtual-machine');
  expect(config).toMatchObject({ 'limits.cpu': '1', 'limits.memory': '768MiB', 'security.csm': 'true', 'security.secureboot': 'false' });
  expect(devices).toEqual({
    'cloud-init': { type: 'disk', source: 'cloud-init:config' },
    'image-disk2': { type: 'disk', pool: 'default', source: 'v1-disk2' },
    'image-disk3': { type: 'disk', pool: 'default', source: 'v1-disk3' },
  });
  expect([holds('virtual-machines/v1', raw), holds('custom/default_v1-disk2', data)]).toEqual([true, true]);
});

test('the volumes of a deleted VM are not reused, and a rebuild does not drop disks', () => {
  incus('delete v1');
  incus('create shop v1');
  expect(incus('config device get v1 image-disk2 source')).toBe('v1-disk2-2');
  incus('config device remove v1 image-disk3');
  expect(refusal('rebuild shop v1')).toContain('a rebuild does not create');
});

test('the limits of a project count the defaults of an image and the size that a guest sees, and leave no volume behind', () => {
  const before = volumes();
  incus('project create small -c features.images=false -c limits.memory=512MiB -c limits.disk=10MiB');
  incus(`profile device add default root disk path=/ pool=default size=${DISK_BYTES} size.state=1MiB --project small`);
  expect(refusal('create shop v2 --project small')).toContain('limits.memory');
  expect(refusal('create shop v2 -c limits.memory=256MiB --project small')).toMatch(/disk 3 of the image.*limits.disk/);
  shell('qemu-img create -q -f qcow2 large.qcow2 1G');
  expect(refusal(`storage volume import default ${folder}/large.qcow2 large --project small`)).toContain('limits.disk');
  expect(volumes()).toEqual(before);
});

test('a vmdk beside a metadata file is a VM image, and a qcow2 file that is cut short is refused in split and unified images', () => {
  incus(`image import ${folder}/metadata.tar ${vmdk} --alias split`, stock);
  expect(incus('image list split -f csv -c t')).toBe('VIRTUAL-MACHINE');
  shell(`head -c 500000 ${converted(raw, 'disk.qcow2')} >rootfs.img; tar -czf unified.tar.gz metadata.yaml rootfs.img`);
  for (const files of [`${folder}/metadata.tar ${folder}/rootfs.img`, `${folder}/unified.tar.gz`])
    expect(refusal(`image import ${files}`)).toContain('cut short');
  expect(readdirSync(join(daemon.dir, 'images')).filter((name) => name.startsWith('incus_'))).toEqual([]);
});

test('a project with a disk limit takes no larger upload, and no small archive that unpacks to more', () => {
  incus('project create tight -c limits.disk=4MiB');
  shell(
    'head -c 8M /dev/zero | tr "\\0" x >rootfs.img; tar -czf small.tar.gz metadata.yaml rootfs.img; tar -cf large.tar metadata.yaml rootfs.img',
  );
  expect(refusal(`image import ${folder}/large.tar --project tight`)).toContain('limits.disk');
  expect(refusal(`image import ${folder}/small.tar.gz --project tight`)).toContain('limits.disk');
});

test('a restricted project downloads no disk without a list of image servers', async () => {
  const server = createServer((_request, response) => response.end(readFileSync(raw))).listen(0, '127.0.0.1');
  await once(server, 'listening');
  incus('project create tenant -c restricted=true -c restricted.networks.reach=127.0.0.1');
  const source = { type: 'url', url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/disk.raw` };
  await daemon.incusInBackground(['query', '--wait', '-X', 'POST', '/1.0/images?project=tenant', '-d', JSON.stringify({ source })]);
  const [count, operations] = [incus('image list --project tenant -f csv'), incus('query /1.0/operations?project=tenant&recursion=1')];
  server.close();
  expect([count, operations]).toEqual(['', expect.stringContaining('restricted.images.servers')]);
});

test('a rebuild from a UEFI image ends the BIOS that the former image asked for', () => {
  incus('config device remove v1 image-disk2');
  incus('rebuild split v1');
  expect([incus('config get v1 security.csm'), incus('config get v1 limits.memory')]).toEqual(['', '768MiB']);
});

test('disks and ISOs become volumes by their content', () => {
  shell('genisoimage -quiet -o SETUP.ISO metadata.yaml; gzip -1 <data >data.img.gz');
  writeFileSync(join(folder, 'junk'), Buffer.alloc(4096, 1));
  incus(`storage volume import default ${dataVmdk} one`, stock);
  incus(`storage volume import default ${folder}/data.img.gz two`);
  incus(`storage volume import default ${folder}/SETUP.ISO setup`, stock);
  expect([holds('custom/default_one', data), holds('custom/default_two', data)]).toEqual([true, true]);
  expect(incus('storage volume list default -f csv -c nc').split('\n')).toEqual(expect.arrayContaining(['one,block', 'setup,iso']));
  shell('head -c 100000 SETUP.ISO >cut.iso');
  expect(refusal(`storage volume import default ${folder}/cut.iso cut`)).toContain('cut short');
  expect(refusal(`storage volume import default ${dataVmdk} false --type=iso`)).toContain('not an ISO');
  expect(refusal(`storage volume import default ${folder}/junk junk`)).toContain('--type=disk');
  expect(refusal(`storage volume import default ${ova} shop`)).toContain('The OVA has 3 disks');
  expect(readdirSync(join(daemon.dir, 'backups')).filter((name) => name.startsWith('incus_'))).toEqual([]);
});
