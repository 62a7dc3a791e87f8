import { readFileSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import { forgetProgramPages, programMappings } from './program-pages.js';

const mapping = (line: string, rssKib: number, dirtyKib: number, { anonymousKib = dirtyKib, swapKib = 0 } = {}): string =>
  [
    line,
    'Size:              40000 kB',
    `Rss:               ${rssKib} kB`,
    'Private_Clean:         0 kB',
    `Private_Dirty:         ${dirtyKib} kB`,
    `Anonymous:             ${anonymousKib} kB`,
    'AnonHugePages:         0 kB',
    `Swap:                  ${swapKib} kB`,
    'SwapPss:               0 kB\n',
  ].join('\n');

test('only what is mapped from files and never was written may be taken out of memory', () => {
  const smaps = [
    mapping('00400000-02b00000 r--p 00000000 fe:00 1234                       /usr/bin/node', 23_752, 0),
    mapping('02b00000-04c00000 r-xp 02700000 fe:00 1234                       /usr/bin/node', 23_424, 0),
    mapping('04c00000-04c02000 r--p 04800000 fe:00 1234                       /usr/bin/node', 300, 8),
    mapping('04c02000-04c1d000 rw-p 04802000 fe:00 1234                       /usr/bin/node', 900, 0),
    mapping('05000000-06000000 r--p 04802000 fe:00 1234                       /usr/lib/libnode.so', 900, 0, { swapKib: 400 }),
    mapping('06000000-07000000 r--p 04802000 fe:00 1234                       /usr/lib/libv8.so', 900, 0, { anonymousKib: 400 }),
    mapping('7f0000000000-7f0001000000 r--p 00000000 00:00 0 ', 9000, 0),
    mapping('7f1000000000-7f1001000000 r-xp 00000000 fe:00 99                 /lib/small.so', 100, 0),
    mapping('7f2000000000-7f2001000000 r--s 00000000 fe:00 98                 /var/shared', 9000, 0),
  ].join('');
  expect(programMappings(smaps)).toEqual([
    { address: 0x40_0000n, bytes: 0x270_0000 },
    { address: 0x2b0_0000n, bytes: 0x210_0000 },
  ]);
});

test('the program goes on with less memory', () => {
  const shared = (): number => Number(/^RssFile:\s+(\d+)/m.exec(readFileSync('/proc/self/status', 'utf8'))?.[1]);
  const before = shared();
  forgetProgramPages();
  expect(shared()).toBeLessThan(before * 0.7);
  expect(JSON.parse('{"a":[1]}')).toEqual({ a: [1] });
});
