import { expect, test } from '@jest/globals';
import { DEVICE_KINDS } from '../devices/device-kinds.js';
import { copyRuleOfKey, copyRuleOfOption, withoutIdentity } from './copy-rules.js';
import { INSTANCE_CONFIG_KEYS } from '../instances/instance-config-keys.js';

test('each key and device option has a rule in copy-rules.ts', () => {
  const options = Object.entries(DEVICE_KINDS).flatMap(([kind, { rules }]) =>
    ['type', ...Object.keys(rules(''))].map((option) => `${kind.replace(/(?<!unix)-.*/, '')}/${option}`),
  );
  expect(options.filter((option) => copyRuleOfOption(option) === undefined)).toEqual([]);
  expect(Object.keys(INSTANCE_CONFIG_KEYS).filter((key) => copyRuleOfKey(key) === undefined)).toEqual([]);
});

test('a copy loses the names and ports of its original, and keeps those that the user has changed', () => {
  const port = { type: 'proxy', listen: 'tcp:0.0.0.0:80', connect: 'tcp:127.0.0.1:80' };
  const eth0 = { type: 'nic', network: 'shop', 'dns.aliases': 'db', 'ipv4.address': '10.0.0.2' };
  const original = { config: { 'oci.network': 'host', 'limits.cpu': '1' }, devices: { eth0, port, other: port } };
  const other = { ...port, listen: 'tcp:0.0.0.0:81' };
  const copy = { ...original, devices: { eth0: { ...eth0, 'ipv4.address': '10.0.0.3' }, port, other } };
  expect(withoutIdentity(copy, original)).toEqual({
    config: { 'limits.cpu': '1' },
    devices: { eth0: { type: 'nic', network: 'shop', 'ipv4.address': '10.0.0.3' }, other },
  });
});

test('the options of a route are no content, which a drill would get', () => {
  expect(copyRuleOfKey('ingress.routes.shop.example.com/api.password')).toBe('identity');
});
