import { expect, test } from '@jest/globals';
import { delayedDiskOptions } from './delayed-options.js';

const root = { type: 'disk', path: '/', pool: 'default' };
const memory = { type: 'disk', path: '/tmp', source: 'tmpfs:' };
const host = { type: 'disk', path: '/srv', source: '/srv' };

test('only the options that a running container does not get are named', () => {
  const after = {
    root: { ...root, readonly: 'true', size: '1GiB' },
    memory: { ...memory, size: '1MiB' },
    host: { ...host, readonly: 'true' },
    added: { ...memory, path: '/run', size: '1MiB' },
  };
  expect(delayedDiskOptions({ root, memory, host }, after)).toEqual([
    'The option "readonly" of disk "root" applies at the next start',
    'The option "size" of disk "memory" applies at the next start',
  ]);
});
