import { expect, test } from '@jest/globals';
import { ipBatch } from './ip.js';

test('a line break in a name cannot add a command', async () => {
  await expect(ipBatch(['link show dev a\nlink show'])).rejects.toThrow('Line breaks are not allowed');
});
