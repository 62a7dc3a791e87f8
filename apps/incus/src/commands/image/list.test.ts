import { expect, test } from '@jest/globals';
import type { Image } from '@incus/api/images/image.js';
import { imageColumns } from './list.js';

test('a column can show a property of the image', () => {
  const image = { architecture: 'x86_64', properties: { os: 'Debian' } } as unknown as Image;
  expect(imageColumns('a,properties:os,properties:variant').map(({ name, show }) => [name, show(image)])).toEqual([
    ['ARCHITECTURE', 'x86_64'],
    ['OS', 'Debian'],
    ['VARIANT', ''],
  ]);
});
