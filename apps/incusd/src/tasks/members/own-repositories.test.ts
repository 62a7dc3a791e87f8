import { expect, test } from '@jest/globals';
import { hostOfRepository, isOwnHost } from './own-repositories.js';

test.each([
  ['sftp:backup@One.example:/srv/backups', 'one.example'],
  ['sftp://backup@[fd00::1]:2222//srv', 'fd00::1'],
  ['sftp:one:backups', 'one'],
  ['rest:https://10.0.0.1:8000/incus', '10.0.0.1'],
  ['s3:localhost:9000/bucket', 'localhost'],
  ['s3:http://[::1]/bucket', '::1'],
  ['b2:localhost:path', ''],
  ['/srv/backups', ''],
])('the host of %s is "%s"', (url, host) => {
  expect(hostOfRepository(url)).toBe(host);
});

test('a name counts by the address that it resolves to', async () => {
  expect([await isOwnHost('localhost'), await isOwnHost('127.0.1.1'), await isOwnHost('203.0.113.9')]).toEqual([true, true, false]);
});
