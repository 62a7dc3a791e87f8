import { createPrivateKey, X509Certificate } from 'node:crypto';
import { expect, test } from '@jest/globals';
import { createCertificate } from './certificate.js';

test('a new server certificate is self-signed P-384 for the host name and loopback, with a PKCS #8 key', () => {
  const { certificate, key, fingerprint } = createCertificate('one');
  const parsed = new X509Certificate(certificate);
  expect(parsed.subject).toMatch(/^O=Linux Containers\nCN=.+@one$/);
  expect(parsed.subjectAltName).toBe('DNS:one, IP Address:127.0.0.1, IP Address:0:0:0:0:0:0:0:1');
  expect(parsed.keyUsage).toEqual(['1.3.6.1.5.5.7.3.1']);
  expect(parsed.ca).toBe(false);
  expect(parsed.publicKey.asymmetricKeyDetails).toEqual({ namedCurve: 'secp384r1' });
  expect(parsed.verify(parsed.publicKey)).toBe(true);
  expect(key).toMatch(/^-----BEGIN PRIVATE KEY-----\n/);
  expect(parsed.checkPrivateKey(createPrivateKey(key))).toBe(true);
  expect(fingerprint).toBe(parsed.fingerprint256.replaceAll(':', '').toLowerCase());
});
