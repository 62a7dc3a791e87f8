import { expect, test } from '@jest/globals';
import { slotsFor } from './vm-memory.js';

const GIB = 2 ** 30;
const room = (config: Record<string, string>, addressBits = 46): number =>
  (slotsFor({ config }, { memoryBytes: 32 * GIB, addressBits })?.roomBytes ?? 0) / GIB;

test('memory can grow to that of the host, as far as the CPU has addresses', () => {
  expect([room({}), room({}, 36), room({ 'limits.memory': '40GiB' })]).toEqual([31, 15, 0]);
});

test('guests that slots would harm get them only when asked for', () => {
  for (const [key, value] of Object.entries({ 'limits.memory': '512MiB', 'image.os': 'FreeBSD', 'raw.qemu': '-m 64G' })) {
    const config = { [key]: value };
    expect(room(config)).toBe(0);
    expect(room({ ...config, 'limits.memory.hotplug': 'true' })).toBeGreaterThanOrEqual(31);
  }
});

test('limits.memory.hotplug sets the bound', () => {
  expect(['4GiB', '1GiB', 'false'].map((limit) => room({ 'limits.memory.hotplug': limit }))).toEqual([3, 0, 0]);
  expect(() => room({ 'limits.memory.hotplug': '512MiB' })).toThrow('must be at least limits.memory');
});
