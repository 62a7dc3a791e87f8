import { expect, test } from '@jest/globals';
import { keepRulesOf } from '@incus/api/values/keep-policy.js';
import { checkedConfig, checkedSecrets, checkUrl } from './repository-config.js';

test.each(['', 'backups', 'local:/x', '-o x', 'ftp://host', '/a\nb', 'rest:https://me:pw@host/x', 'sftp://me:pw@host/x'])(
  'the address %j is refused',
  (url) => {
    expect(() => checkUrl(url)).toThrow(/repository address/);
  },
);

test.each(['/srv/a b', 's3:https://host:9000/bucket', 'sftp:me@host:/srv', 'sftp://me@host:22//srv/a@b', 'rest:http://[::1]:8000/'])(
  'the address %j passes',
  (url) => {
    expect(() => checkUrl(url)).not.toThrow();
  },
);

test('secrets cannot change what runs, and an error shows none', () => {
  for (const name of ['LD_PRELOAD', 'RESTIC_PASSWORD_COMMAND', 'PATH'])
    expect(() => checkedSecrets({ password: 'x', [name]: 'y' })).toThrow('Unknown secret');
  expect(() => checkedSecrets({ password: 'x', hunter2: '' })).toThrow(/^Unknown secret: /);
  expect(() => checkedSecrets({ password: ' ' })).toThrow('needs a password');
  expect(checkedSecrets({ password: 'x', AWS_SESSION_TOKEN: '' })).toEqual({ password: 'x' });
});

test('a policy has counts above zero, and each unit once', () => {
  expect(keepRulesOf('3, 7d,12m').map(({ unit, count }) => `${unit} ${count}`)).toEqual(['last 3', 'daily 7', 'monthly 12']);
  for (const value of ['0', '0d', '-1d', '7d,', '7D', '1d,2d', '7 days'])
    expect(() => checkedConfig({ 'server.keep': value })).toThrow(/rule/i);
});
