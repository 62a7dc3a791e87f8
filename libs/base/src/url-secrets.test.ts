import { expect, test } from '@jest/globals';
import { Fault, messageOf } from './fault.js';
import { hideUrlSecrets, hideUrlSecretsIn, withoutCredentials } from './url-secrets.js';

test.each([
  ['Get "http://me:pw@host:8080/a": refused', 'Get "http://***@host:8080/a": refused'],
  ['https://token@host', 'https://***@host'],
  ['https://me:p/w@host/a', 'https://***@host/a'],
  ['https://me:p@w/x@host/a', 'https://***@host/a'],
  ['https://me:p?w@host/a', 'https://***'],
  ['https://me:pw@host/a?mail=a@b&sig=pw', 'https://***'],
  ['https://host/disk.qcow2?X-Amz-Signature=pw: 404', 'https://host/disk.qcow2?***: 404'],
  ['https://[::1]:8443/a?project=x&secret=pw', 'https://[::1]:8443/a?***'],
  ['https://host/a#token=pw', 'https://host/a?***'],
  ['https://one,https://me:pw@two', 'https://***@two'],
])('%s is shown as %s', (text, shown) => {
  expect([hideUrlSecrets(text), hideUrlSecrets(shown)]).toEqual([shown, shown]);
});

test.each(['https://host:8443/1.0/instances?project=a&target=b.', 'docker://host/app@sha256:00', 'unix:///run/a@b', 'mail a@b, or not?'])(
  '%s has no secret and stays',
  (text) => expect(hideUrlSecrets(text)).toBe(text),
);

test('JSON stays valid', () => {
  const value = { a: 'Get "http://h/?s=pw": failed', b: ['http://me:p\\w@h', 'http://h/?s=pw\\', 'http://h/?s=pw\nnext'] };
  expect(hideUrlSecretsIn(value)).toEqual({
    a: 'Get "http://h/?***": failed',
    b: ['http://***@h', 'http://h/?***', 'http://h/?***\nnext'],
  });
});

test('no error carries the credentials of a URL', () => {
  const text = 'http://me:pw@host/?s=pw';
  expect([new Fault('invalid', text).stack, messageOf(new Error(text))].join()).not.toContain('pw@');
  expect(withoutCredentials(text)).toBe('http://host/');
});
