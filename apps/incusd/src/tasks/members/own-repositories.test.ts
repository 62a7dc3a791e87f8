import { expect, test } from '@jest/globals';
import { hostOfRepository } from './own-repositories.js';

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
