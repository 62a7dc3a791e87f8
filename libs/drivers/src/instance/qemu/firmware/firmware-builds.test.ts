import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { testIf } from '../../../../../../test/fixtures/skip.js';
import { firmwareKind, lacksSecureBootKeys, prepareFirmware } from './firmware.js';
import { findBios, firmwareBuilds, type FirmwarePlaces } from './firmware-builds.js';
import { readVariables } from './nvram/variable-store.js';

let root = '';
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'incus-firmware-'));
  mkdirSync(join(root, 'volume'));
});
afterEach(() => rmSync(root, { recursive: true }));

const places = (environment = {}): FirmwarePlaces => ({ root, environment });
const spec = (config = {}): Parameters<typeof prepareFirmware>[0] => ({ architecture: 'x86_64', config, volumePath: join(root, 'volume') });

function put(path: string, content: string | Buffer = ''): void {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  writeFileSync(join(root, path), content);
}

function putStore(name: string, content: string | Buffer): void {
  put(`volume/${name}`, content);
  symlinkSync(name, join(root, 'volume/qemu.nvram'));
}

test.each([
  ['Debian 13 and Ubuntu 24.04', 'x86_64', 'OVMF', 'OVMF_CODE_4M.ms.fd', 'OVMF_VARS_4M.ms.fd', true],
  ['Fedora', 'x86_64', 'edk2/ovmf', 'OVMF_CODE.secboot.fd', 'OVMF_VARS.secboot.fd', true],
  ['Arch', 'x86_64', 'edk2/x64', 'OVMF_CODE.secboot.4m.fd', 'OVMF_VARS.4m.fd', false],
  ['openSUSE', 'x86_64', 'qemu', 'ovmf-x86_64-smm-ms-code.bin', 'ovmf-x86_64-smm-ms-vars.bin', true],
  ['Debian', 'aarch64', 'AAVMF', 'AAVMF_CODE.ms.fd', 'AAVMF_VARS.ms.fd', true],
  ['openSUSE', 'aarch64', 'qemu', 'aavmf-aarch64-ms-code.bin', 'aavmf-aarch64-ms-vars.bin', true],
])('the Secure Boot firmware of %s for %s is found', (_name, architecture, directory, code, template, hasKeys) => {
  for (const name of [code, template]) put(`usr/share/${directory}/${name}`);
  expect(firmwareBuilds(architecture, true, places())).toMatchObject([{ code: join(root, 'usr/share', directory, code), hasKeys }]);
});

test('a template without keys is not used for Secure Boot if one with keys is installed', () => {
  for (const name of ['CODE.secboot', 'VARS', 'VARS.secboot']) put(`usr/share/OVMF/OVMF_${name}.fd`);
  expect(firmwareBuilds('x86_64', true, places()).map(({ hasKeys }) => hasKeys)).toEqual([true]);
});

test("QEMU's descriptors add raw firmware under unknown names, unless /etc hides them", () => {
  const describe = (format: string): string =>
    JSON.stringify({
      'interface-types': ['uefi'],
      mapping: { device: 'flash', executable: { filename: '/fw/code', format }, 'nvram-template': { filename: '/fw/vars', format } },
      targets: [{ architecture: 'x86_64', machines: ['pc-q35-*'] }],
      features: ['secure-boot', 'enrolled-keys'],
    });
  for (const name of ['code', 'vars']) put(`fw/${name}`);
  put('usr/share/qemu/firmware/30-qcow2.json', describe('qcow2'));
  put('usr/share/qemu/firmware/40-raw.json', describe('raw'));
  expect(firmwareBuilds('x86_64', true, places())).toMatchObject([{ code: join(root, 'fw/code'), hasKeys: true }]);
  expect([firmwareBuilds('x86_64', false, places()), firmwareBuilds('aarch64', true, places())]).toEqual([[], []]);
  put('etc/qemu/firmware/40-raw.json');
  expect(firmwareBuilds('x86_64', true, places())).toEqual([]);
});

test.each(['INCUS_EDK2_PATH', 'LXD_QEMU_FW_PATH', 'LXD_OVMF_PATH'])("%s comes before the distribution's firmware", (variable) => {
  for (const name of ['OVMF_CODE_4M.fd', 'OVMF_VARS_4M.fd', 'bios-256k.bin']) put(`usr/share/OVMF/${name}`);
  for (const name of ['OVMF_CODE.4MB.fd', 'OVMF_VARS.4MB.fd', 'seabios.bin']) put(`own/${name}`);
  const own = places({ [variable]: join(root, 'own') });
  expect(firmwareBuilds('x86_64', false, own)[0]?.code).toBe(join(root, 'own/OVMF_CODE.4MB.fd'));
  expect(findBios(own)).toBe(join(root, 'own/seabios.bin'));
});

test('an INCUS_EDK2_PATH that does not exist is refused', () => {
  expect(() => firmwareBuilds('x86_64', false, places({ INCUS_EDK2_PATH: join(root, 'gone') }))).toThrow('does not exist');
});

test('a 4 MB store under the name of a 2 MB template gets the 4 MB code', async () => {
  for (const name of ['CODE', 'CODE_4M']) put(`usr/share/OVMF/OVMF_${name}.fd`);
  put('usr/share/OVMF/OVMF_VARS.fd', '2m');
  put('usr/share/OVMF/OVMF_VARS_4M.fd', 'four');
  putStore('OVMF_VARS.fd', 'mine');
  const firmware = await prepareFirmware(spec({ 'security.secureboot': 'false' }), places());
  expect(firmware?.code).toBe(join(root, 'usr/share/OVMF/OVMF_CODE_4M.fd'));
  expect(readFileSync(join(root, 'volume/qemu.nvram'), 'utf8')).toBe('mine');
});

const DEBIAN = (name: string): Buffer => readFileSync(`/usr/share/OVMF/OVMF_VARS${name}.fd`);
const withBothSizes = testIf(existsSync('/usr/share/OVMF/OVMF_VARS.ms.fd'), 'needs the 2 MB build of OVMF');

function installArch(): void {
  put('usr/share/edk2/x64/OVMF_CODE.secboot.4m.fd');
  put('usr/share/edk2/x64/OVMF_VARS.4m.fd', DEBIAN('_4M'));
}

withBothSizes('a new VM on a host without enrolled keys is reported as lacking them', async () => {
  installArch();
  await prepareFirmware(spec(), places());
  expect([await lacksSecureBootKeys(spec()), await lacksSecureBootKeys(spec({ 'security.secureboot': 'false' }))]).toEqual([true, false]);
});

withBothSizes('a 2 MB store keeps its variables and keys on a host with only 4 MB firmware', async () => {
  installArch();
  putStore('OVMF_VARS.ms.fd', DEBIAN('.ms'));
  await prepareFirmware(spec(), places());
  const converted = readFileSync(join(root, 'volume/qemu.nvram'));
  expect(converted.length).toBe(DEBIAN('_4M').length);
  expect(readVariables(converted)).toEqual(readVariables(DEBIAN('.ms')));
  expect(await lacksSecureBootKeys(spec())).toBe(false);
});

test.each([
  ['-bios /srv/bios', '', 'own'],
  ['-kernel /srv/linux', '', 'own'],
  ['-drive if=pflash,format=raw,readonly=on,file=/srv/code', '', 'own'],
  ['-machine pflash0=code', '', 'own'],
  ['-drive if=pflash,unit=1,file=/srv/vars', '[drive][1]', 'secure'],
  ['-drive if=pflash,unit=0,file=/srv/code', '[drive]', 'secure'],
  ['-drive if=none,file=/srv/disk', '', 'secure'],
])('raw.qemu "%s" with raw.qemu.conf "%s" means the firmware kind "%s"', (raw, conf, kind) => {
  expect(firmwareKind({ 'raw.qemu': raw, 'raw.qemu.conf': conf })).toBe(kind);
});
