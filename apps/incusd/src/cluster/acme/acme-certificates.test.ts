import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { findMacSeed } from '@incus/db/repositories/server/server-config.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { createCertificate } from '../../core/member/certificate.js';
import { AcmeCertificates } from './acme-certificates.js';

let slice: DaemonSlice;

beforeAll(async () => {
  slice = await DaemonSlice.start();
});
afterAll(() => slice.dispose());

test('the seed of MAC addresses outlasts renewals, and is no setting', async () => {
  const server = (): Promise<{ config: object; environment: { certificate_fingerprint: string } }> => slice.ok('GET', '/1.0');
  const before = await server();
  const certificates = slice.get(AcmeCertificates);
  for (const name of ['first', 'second']) {
    await certificates.keepMacAddresses();
    await certificates.install(createCertificate(name), 'ca');
  }
  await slice.ok('PUT', '/1.0', { config: before.config });
  expect(slice.store.readNow(findMacSeed)).toBe(before.environment.certificate_fingerprint);
  expect((await server()).config).toEqual(before.config);
});

test('a certificate cannot be replaced by hand while ACME is on', async () => {
  // Without acme.email nothing is ordered.
  await slice.ok('PATCH', '/1.0', { config: { 'acme.domain': 'incus.example.org' } });
  expect((await slice.ask('PUT', '/internal/server-certificate', createCertificate('own'))).error).toContain('unset acme.domain');
});
