import { expect, test } from '@jest/globals';
import { parseFlags } from '../../cli/flags.js';
import { memberAddress, memberConfigOf, onlyAddress } from './init-cluster.js';
import { INIT_FLAGS, type InitFlags } from './init-flags.js';

const flagsOf = (line: string): InitFlags => parseFlags(INIT_FLAGS, line.split(' ')).values as InitFlags;

test.each([
  ['', '', '10.0.0.2:8443'],
  ['', '[::]:9000', '10.0.0.2:9000'],
  ['', '10.0.0.7:9000', '10.0.0.7:9000'],
  ['--network-port=9001', '', '10.0.0.2:9001'],
  ['--network-address=fd00::2', '', '[fd00::2]:8443'],
])('with "%s" and the listener "%s", a member is at %s', async (line, listener, expected) => {
  expect(await memberAddress({ config: { 'core.https_address': listener } }, flagsOf(line), async () => '10.0.0.2')).toBe(expected);
});

test('the address of a first member is not guessed among several', () => {
  expect(onlyAddress(['fd00::1', '10.0.0.1'])).toBe('10.0.0.1');
  expect(() => onlyAddress(['172.17.0.1', '10.0.0.1'])).toThrow('--network-address');
});

test('the storage flags of a join become keys of the pool, which a witness cannot have', () => {
  const device = '--storage-create-device=/dev/sdb';
  expect(memberConfigOf(flagsOf(device))).toMatchObject([{ name: 'default', key: 'source', value: '/dev/sdb' }]);
  expect(memberConfigOf(flagsOf('--storage-pool=fast --storage-create-loop=5'))).toMatchObject([{ name: 'fast', value: '5GiB' }]);
  expect(() => memberConfigOf(flagsOf(`--witness ${device}`))).toThrow('a witness has no pools');
});
