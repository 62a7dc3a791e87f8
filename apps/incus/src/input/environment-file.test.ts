import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { readEnvironmentFile } from './environment-file.js';

const directory = mkdtempSync(join(tmpdir(), 'incus-cli-environment-'));
afterAll(() => rmSync(directory, { recursive: true }));

function read(content: string | Buffer): Record<string, string> {
  const file = join(directory, 'env');
  writeFileSync(file, content);
  return Object.fromEntries(readEnvironmentFile(file));
}

test.each([
  ['A="x y"', 'x y'],
  ["A='x y' # comment", 'x y'],
  ['  A = x y  ', 'x y'],
  ['export\tA="x y"', 'x y'],
  ['A: x y', 'x y'],
  ['A=x # comment', 'x'],
  ['A= # comment', ''],
  ['A=#fff', '#fff'],
  ['A=http://x/#y=z', 'http://x/#y=z'],
  ['A=" x # y "', ' x # y '],
  [String.raw`A="a\tb\n\"c\" \\ \$d C:\dir"`, 'a\tb\n"c" \\ $d C:\\dir'],
  [String.raw`A='a\tb\'s'`, "a\\tb's"],
  ['A="one\ntwo"', 'one\ntwo'],
  ["A=it's $HOME", "it's $HOME"],
  ['A=', ''],
  ['A', ''],
])('%j sets A to %j', (line, value) => {
  expect(read(`# first\n\n${line}\nexported=1`)).toEqual({ A: value, exported: '1' });
});

test('files with a byte-order mark, CRLF or UTF-16 give the same values', () => {
  const text = '\ufeffCITY="Zürich"\r\nLINES="a\r\nb"\r\nALONE\r\n';
  for (const content of [text, Buffer.from(text, 'utf16le')]) expect(read(content)).toEqual({ CITY: 'Zürich', LINES: 'a\nb', ALONE: '' });
  expect(() => read(Buffer.from('CITY=Zürich\n', 'latin1'))).toThrow('line 1 is not UTF-8');
});

test.each(['A="open', 'A="x"y', 'two words=1', '=1'])('%j is refused with its line', (line) => {
  expect(() => read(`B=1\n${line}\n`)).toThrow('env: line 2: ');
});
