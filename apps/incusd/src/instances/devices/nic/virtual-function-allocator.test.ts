import { expect, test } from '@jest/globals';
import { VirtualFunctionAllocator } from './virtual-function-allocator.js';

test('concurrent starts get different virtual functions, and a released one is reused', async () => {
  let free = ['v0', 'v1'];
  const chooser = new VirtualFunctionAllocator(() => Promise.resolve(free));
  expect(await Promise.all([chooser.choose('eth1'), chooser.choose('eth1')])).toEqual(['v0', 'v1']);
  free = ['v1'];
  expect(await chooser.choose('eth1')).toBe('v1');
  free = [];
  await expect(chooser.choose('eth1')).rejects.toThrow('All virtual functions on parent device "eth1" are already in use');
});
