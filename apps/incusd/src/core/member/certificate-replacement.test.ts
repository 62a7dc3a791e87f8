import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { type CertificatePaths, createCertificate, loadOrCreateCertificate, replaceCertificate } from './certificate.js';

const [old, fresh] = [createCertificate('old'), createCertificate('fresh')];
let directory: string;
let paths: CertificatePaths;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'incus-ts-certificate-'));
  paths = { certificate: join(directory, 'crt'), key: join(directory, 'key') };
  replaceCertificate(paths, old);
});
afterEach(() => rmSync(directory, { recursive: true }));

test.each([
  ['before', 'key.staged', old],
  ['after', 'key', fresh],
])('a crash %s the rename of the key leaves a matching pair', async (_when, keyFile, expected) => {
  writeFileSync(join(directory, keyFile), fresh.key);
  writeFileSync(join(directory, 'crt.staged'), fresh.certificate);
  expect(await loadOrCreateCertificate(paths, 'host')).toEqual(expected);
  expect(readdirSync(directory)).toEqual(['crt', 'key']);
});

test('a certificate that cannot be written leaves the old pair', async () => {
  const unwritable = join(directory, 'missing', 'crt');
  expect(() => replaceCertificate({ ...paths, certificate: unwritable }, fresh)).toThrow('ENOENT');
  expect(await loadOrCreateCertificate(paths, 'host')).toEqual(old);
});
