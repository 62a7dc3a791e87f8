import { expect, test } from '@jest/globals';
import { archive } from '../../../../../test/fixtures/images/hand-made-tar.js';
import { packingOf } from './compression.js';

test.each([
  ['.tar.gz', [0x1f, 0x8b, 8]],
  ['.tar.xz', [0xfd, 0x37, 0x7a, 0x58, 0x5a, 0]],
  ['.tar.bz2', [0x42, 0x5a, 0x68]],
  ['.tar.lzma', [0x5d, 0, 0, 0x80]],
  ['.tar.zst', [0x28, 0xb5, 0x2f, 0xfd]],
  ['.tar.lz4', [0x04, 0x22, 0x4d, 0x18]],
  ['.squashfs', [...Buffer.from('hsqs')]],
  ['.qcow2', [...Buffer.from('QFI\xfb', 'latin1')]],
  ['.vmdk', [...Buffer.from('KDMV')]],
])('%s is known by its first bytes', (extension, head) => {
  expect(packingOf(Buffer.from(head)).extension).toBe(extension);
});

test('a plain tar is known by its 257th byte', () => {
  expect(packingOf(archive({ name: 'a' })).extension).toBe('.tar');
});

test.each([[''], ['text'], ['\x1f']])('%j is not', (text) => {
  expect(() => packingOf(Buffer.from(text, 'latin1'))).toThrow('Unsupported compression');
});
