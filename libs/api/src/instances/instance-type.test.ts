import { expect, test } from '@jest/globals';
import { instanceTypeConfig, withInstanceType } from './instance-type.js';

test.each([
  ['c0.5-m0.2', { 'limits.cpu': '1', 'limits.cpu.allowance': '50%', 'limits.memory': '204MiB' }],
  ['m1', { 'limits.memory': '1024MiB' }],
  ['c4', { 'limits.cpu': '4' }],
  ['c1.5', { 'limits.cpu': '2', 'limits.cpu.allowance': '75%' }],
  ['', {}],
])('%s', (type, config) => expect(instanceTypeConfig(type)).toEqual(config));

test('what is no type is refused', () => {
  expect(() => instanceTypeConfig('cx')).toThrow('Bad custom instance type: cx');
  expect(() => instanceTypeConfig('t1.micro')).toThrow('instance types by name');
  expect(() => instanceTypeConfig('c')).toThrow('instance types by name');
});

test('what is said counts more than the type', () => {
  const post = { instance_type: 'c1-m1', config: { 'limits.cpu': '3', 'limits.memory': '' } };
  expect(withInstanceType(post).config).toEqual({ 'limits.cpu': '3', 'limits.memory': '1024MiB' });
});
