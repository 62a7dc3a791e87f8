import { expect, test } from '@jest/globals';
import { interleave, OutputReader } from './output-reader.js';

function readerOf(...replies: { text: string; times?: number[] }[]): OutputReader {
  return new OutputReader(async () => ({ text: '', cursor: '1', ...replies.shift() }), { tail: '', follow: false });
}

test('lines come by the time of their beginning, after those of a server without times', async () => {
  const readers = [
    readerOf({ text: 'one\ntw', times: [1, 2] }, { text: 'o\nfive', times: [4, 5] }),
    readerOf({ text: 'three\n', times: [3] }, { text: 'six\n', times: [6] }),
    readerOf({ text: 'old\n' }),
  ];
  const lines: string[] = [];
  await interleave(readers, ({ text }) => lines.push(text));
  expect(lines).toEqual(['old', 'one', 'two', 'three', 'five', 'six']);
});
