import { expect, test } from '@jest/globals';
import { VENDOR_GUIDS } from '@incus/api/instances/uefi-guids.js';
import { parseBytes, parseVariable } from './nvram-input.js';

const guid = VENDOR_GUIDS.MTC_VENDOR_GUID;

test.each(['mtc:a-b', 'MTC_VENDOR_GUID:a-b', `${guid.toUpperCase()}:a-b`, `${guid}-a-b`, `a-b-${guid}`])('%s names a variable', (text) => {
  expect(parseVariable(text)).toEqual({ guid, name: 'a-b' });
});

test('mistakes are refused instead of being cut off', () => {
  expect(() => parseVariable('nobody:a')).toThrow('Invalid GUID "nobody"');
  expect(() => parseBytes(Buffer.from('01x2'), 'hex')).toThrow('not valid hex');
  expect(() => parseBytes(Buffer.of(7), 'efivarfs')).toThrow('too short');
});
