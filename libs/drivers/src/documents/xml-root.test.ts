import { expect, test } from '@jest/globals';
import { xmlRoot } from './xml-root.js';

test('carriage returns become line feeds in linear time, unless they are escaped', async () => {
  expect((await xmlRoot('<a>1\r\n2\r3&#13;</a>'))?.text).toBe('1\n2\n3\r');
  expect((await xmlRoot(`<a>${'\r'.repeat(2 << 20)}</a>`))?.text.length).toBe(2 << 20);
});
