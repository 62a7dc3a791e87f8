import { X509Certificate } from 'node:crypto';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { rootCertificates } from 'node:tls';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { testIf } from '../../../../../../../test/fixtures/skip.js';
import type { VmSpec } from '../../../spec/instance-spec.js';
import { initialVariables } from '../../../uefi/initial-variables.js';
import { renderVariable } from '../../../uefi/variable-render.js';
import { nvramAtStart, nvramFile, renewNvramIfAsked } from './nvram-file.js';

const withFirmware = testIf(existsSync('/usr/share/OVMF/OVMF_VARS_4M.ms.fd'), 'needs OVMF');
const [CERTIFICATE = ''] = rootCertificates;
const hashBlock = (bytes: number): string =>
  `-----BEGIN SIGNATURE-----\n${Buffer.alloc(bytes, 1).toString('base64')}\n-----END SIGNATURE-----\n`;
const OWN = 'initial.nvram-binary.00112233-4455-6677-8899-aabbccddeeff';
let volumePath = '';

beforeEach(() => {
  volumePath = mkdtempSync(join(tmpdir(), 'incus-nvram-'));
});
afterEach(() => rmSync(volumePath, { recursive: true }));

const spec = (config: VmSpec['config']): VmSpec => ({ architecture: 'x86_64', config, volumePath }) as VmSpec;
const shown = async (config: VmSpec['config']): Promise<Record<string, unknown>> =>
  Object.fromEntries((await nvramFile.read(spec(config), false)).map((variable) => [variable.name, renderVariable(variable)]));

withFirmware('a new NVRAM has the initial variables, and the other keys of the firmware', async () => {
  const variables = await shown({
    [`${OWN}.Foo`]: 'QmFy',
    [`${OWN}.Baz`]: '3:UXV4',
    'initial.nvram.7235c51c-0c80-4cab-87ac-3b084a6304b1.PlatformConfig':
      '{"data":{"width":800,"height":600},"attributes":["NON_VOLATILE"]}',
    'initial.secureboot.db': `${CERTIFICATE}\n${hashBlock(32)}`,
    'initial.secureboot.mok': hashBlock(48),
  });
  const der = new X509Certificate(CERTIFICATE).raw.toString('base64');
  expect(variables).toMatchObject({
    Foo: { binary: 'QmFy', attributes: ['NON_VOLATILE', 'BOOTSERVICE_ACCESS', 'RUNTIME_ACCESS'] },
    Baz: { binary: 'UXV4', attributes: ['NON_VOLATILE', 'BOOTSERVICE_ACCESS'] },
    PlatformConfig: { binary: 'IAMAAFgCAAA=' },
    db: { data: [{ type: 'x509', entries: [{ data: der }] }, { type: 'sha256' }] },
    MokList: { data: [{ type: 'sha384' }], attributes: ['NON_VOLATILE', 'BOOTSERVICE_ACCESS'] },
    PK: { data: [{ type: 'x509' }] },
  });
});

withFirmware('an existing NVRAM gets them only when it is renewed', async () => {
  const [old, config] = [{ [`${OWN}.Old`]: 'AQ==' }, { [`${OWN}.Foo`]: 'QmFy' }];
  const ownAfterBoot = async (keys: VmSpec['config']): Promise<string[]> => {
    await renewNvramIfAsked(spec(keys));
    return Object.keys(await shown(keys)).filter((name) => ['Old', 'Foo'].includes(name));
  };
  expect(await ownAfterBoot(old)).toEqual(['Old']);
  expect(await ownAfterBoot(config)).toEqual(['Old']);
  expect(await ownAfterBoot({ 'volatile.apply_nvram': 'true' })).toEqual(['Old']);
  expect(await ownAfterBoot({ ...config, 'volatile.apply_nvram': 'true' })).toEqual(['Foo']);
  expect(await ownAfterBoot({ ...old, 'security.secureboot': 'false' })).toEqual(['Old']);
});

withFirmware.each([false, true])('a start writes variables unless the VM resumes (resumes: %s)', async (isResumed) => {
  await shown({});
  const nvram = nvramAtStart(spec({}), isResumed);
  await nvram.write([]);
  expect((await nvram.read()).length > 0).toBe(isResumed);
});

test.each([
  [{ 'initial.secureboot.pk': `${CERTIFICATE}\n${CERTIFICATE}` }, 'only one platform key'],
  [{ 'initial.secureboot.kek': hashBlock(32) }, 'Unexpected PEM block "SIGNATURE"'],
  [{ 'initial.secureboot.db': hashBlock(31) }, 'A SIGNATURE of 31 bytes'],
  [{ 'initial.secureboot.db': `${CERTIFICATE}\n-----BEGIN CERTIFICATE-----\nAAAA` }, 'Expected complete PEM blocks'],
  [{ 'initial.secureboot.db': hashBlock(32).replaceAll('SIGNATURE', 'CERTIFICATE') }, 'not an X.509 certificate'],
  [{ 'initial.nvram-binary.nonsense.Foo': 'QmFy' }, 'Invalid GUID'],
  [{ [OWN]: 'QmFy' }, 'must end with GUID.NAME'],
  [{ [`${OWN}.Foo`]: '6:QmFy' }, 'Volatile UEFI variables'],
  [{ [`${OWN}.Foo`]: '!' }, 'not base64'],
  [{ 'initial.nvram.efi_global_variable.Timeout': '5 s' }, 'Expected JSON'],
  [{ 'initial.secureboot.pk': CERTIFICATE, 'initial.nvram-binary.efi_global_variable.PK': 'QmFy' }, 'sets the same variable'],
])('invalid initial variables are refused: case %#', (config, reason) => {
  expect(() => initialVariables(config)).toThrow(reason);
});
