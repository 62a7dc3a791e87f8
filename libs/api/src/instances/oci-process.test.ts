import { expect, test } from '@jest/globals';
import { parseOciFiles } from './oci-files.js';
import { CAPABILITIES, OCI_PROCESS_RULES } from './oci-process.js';
import { restartPolicyError, restartPolicyOf } from './restart-policy.js';

const files = (...list: object[]): string => JSON.stringify(list.map((file) => ({ path: '/a', content: 'eA==', ...file })));

test.each([
  ['oci.user', ['web', '0', 'www-data:33'], ['a:b:c', ':1', 'a:', '-1', '4294967295']],
  ['oci.groups', ['audio,44'], ['a,,b', 'a:b']],
  ['oci.capabilities', ['none', 'chown,net_raw'], ['CHOWN', 'cap_chown', 'none,chown']],
  ['oci.stop_signal', ['SIGINT', 'quit', '9', 'SIGRTMIN+3'], ['0', '65', 'SIGNONE', 'RTMIN+31']],
  ['oci.environment', ['{"A":"","B":"a\\nb"}'], ['[]', '{"A":1}', '{"A=":""}', '{"A":"\\u0000"}']],
  ['oci.log.size', ['4KiB', '1GB'], ['1KiB', 'big']],
  ['oci.files', [files({}, { path: '/ab' })], ['{}', files({}, {}), files({}, { path: '/a/b' }), files({ path: '/a/../b' })]],
  ['oci.files', [files({ mode: 0o400 })], [files({ mode: 0o4755 }), files({ content: 'x' }), files({ uid: -1 }), files({ owner: 1 })]],
  ['oci.files', [files({ content: 'AAAA'.repeat(174_762) })], [files({ content: 'AAAA'.repeat(174_763) })]],
])('%s takes good values and refuses bad ones', (key, good, bad) => {
  const isAccepted = (value: string): boolean => OCI_PROCESS_RULES[key]?.(value) === undefined;
  expect([good.map(isAccepted), bad.map(isAccepted)]).toEqual([good.map(() => true), bad.map(() => false)]);
});

test('a file belongs to root and is readable by default, and its mode may be octal text', () => {
  expect(parseOciFiles(files({}, { path: '/b', mode: '0440' }))).toMatchObject([{ mode: 0o444, uid: 0, gid: 0 }, { mode: 0o440 }]);
});

test("capabilities have the kernel's numbers", () => {
  expect(['net_raw', 'sys_admin', 'setfcap', 'checkpoint_restore'].map((name) => CAPABILITIES.indexOf(name))).toEqual([13, 21, 31, 40]);
});

test('a restricted project needs no permission for a log of up to ten files of 10 MiB', () => {
  const isFree = (key: string, value: string): boolean | undefined => OCI_PROCESS_RULES[key]?.guard?.isHarmless?.(value, {});
  expect([isFree('oci.log.size', '10MiB'), isFree('oci.log.files', '10')]).toEqual([true, true]);
  expect([isFree('oci.log.size', '11MiB'), isFree('oci.log.files', '11')]).toEqual([false, false]);
});

test('a restart policy may limit the restarts after failures', () => {
  expect(['always', 'on-failure:3', ''].map((value) => restartPolicyOf({ 'boot.autorestart.policy': value }))).toEqual([
    { onlyOnFailure: false, restartsMax: Infinity },
    { onlyOnFailure: true, restartsMax: 3 },
    undefined,
  ]);
  expect(['on-failure:0', 'always:1', 'no'].map(restartPolicyError)).not.toContain(undefined);
});
