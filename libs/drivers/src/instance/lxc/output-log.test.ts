import { appendFileSync, mkdtempSync, readdirSync, renameSync, rmSync, statSync, utimesSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { exitStatusIn } from './lxc-log.js';
import { OutputLog, outputLimits } from './output-log.js';

const LIMITS = { fileBytes: 8, files: 3 };
let directory: string;
let log: OutputLog;

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'output-'));
  log = new OutputLog(join(directory, 'console.log'));
  await log.beginRun(LIMITS);
});
afterEach(() => rmSync(directory, { recursive: true }));

const write = (text: string | Buffer): void => appendFileSync(join(directory, 'console.log'), text);
const rotate = (): void => renameSync(join(directory, 'console.log'), join(directory, 'console.log.1'));

test('a cursor stays valid through rotations, and the oldest file goes', async () => {
  let after = 0;
  for (const text of ['1111111\n', '2222222\n', '3333333\n', '4444444\n']) {
    write(text);
    const output = await log.read({ after });
    expect(output.text).toBe(text);
    after = output.end;
    rotate();
  }
  expect((await log.read({ after: 0 })).text).toBe('2222222\n3333333\n4444444\n');
});

test('short runs share a file, and runs without output need none', async () => {
  for (const text of ['a\n', '', 'b\n', 'c\n', '', '', 'd\n', 'e\n']) {
    write(text);
    await log.beginRun(LIMITS);
  }
  expect([(await log.read({})).text, (await log.read({ after: 4 })).text]).toEqual(['a\nb\nc\nd\ne\n', 'c\nd\ne\n']);
  expect(
    readdirSync(join(directory, 'output'))
      .filter((name) => !name.startsWith('times-'))
      .sort(),
  ).toEqual(['0', '8', 'files']);
});

test('lines keep their times when runs are joined, and those of an earlier release have none', async () => {
  write('a\n');
  await log.beginRun(LIMITS);
  write('b\nc\nd\n');
  const file = join(directory, 'console.log');
  appendFileSync(join(directory, `output/times-${statSync(file).ino}`), Buffer.from(BigUint64Array.of(1n, 1000n, 4n, 2000n).buffer));
  utimesSync(file, 3, 3);
  const times = async (range = {}): Promise<unknown> => (await log.read({ ...range, withTimes: true })).times;
  expect(await times()).toEqual([0, 1000, 2000, 3000]);
  await log.beginRun(LIMITS);
  expect(readdirSync(join(directory, 'output'))).toHaveLength(3);
  expect(await times()).toEqual([0, 1000, 2000, 3000]);
  expect(await times({ tail: 2 })).toEqual([2000, 3000]);
});

test('simultaneous readers link a new file once', async () => {
  write('a\n');
  const outputs = await Promise.all([log.read({}), new OutputLog(join(directory, 'console.log')).read({})]);
  expect(outputs.map(({ text }) => text)).toEqual(['a\n', 'a\n']);
});

test('tail counts lines, also an unfinished one', async () => {
  write('\r\na\r\nb');
  expect(await Promise.all([0, 1, 2, 9].map(async (tail) => (await log.read({ tail })).text))).toEqual(['', 'b', 'a\nb', '\na\nb']);
});

test('half a character and half a line break wait for the next read', async () => {
  let [after, text] = [0, ''];
  for (const byte of Buffer.from('ä€😀\r\n')) {
    write(Buffer.of(byte));
    const output = await log.read({ after });
    [after, text] = [output.end, text + output.text];
  }
  expect(text).toBe('ä€😀\n');
});

test('after a clear, a cursor gets the new output', async () => {
  write('old\n');
  const { end } = await log.read({});
  await log.clear();
  write('new\n');
  expect([(await log.read({})).text, (await log.read({ after: end })).text]).toEqual(['new\n', 'new\n']);
});

test('a file is never larger than oci.log.size', () => {
  expect(outputLimits({})).toEqual({ fileBytes: 8 * 2 ** 20, files: 3 });
  expect(outputLimits({ 'oci.log.size': '1MiB', 'oci.log.files': '1' })).toEqual({ fileBytes: 2 ** 19, files: 2 });
});

test("the exit status is in LXC's log, once the stop hook has run", () => {
  const line = (text: string): string => `lxc-start c1 20250101000000.000 INFO     error - ../src/lxc/error.c:f:28 - ${text}\n`;
  const hook = line('Executing script "/sidecar hook /run c1 stop" for container "c1"');
  const logs = [line('Child <7> ended on error (3)') + hook, line('Child <7> ended on signal Killed(9)') + hook, hook, ''];
  expect(logs.map(exitStatusIn)).toEqual([3, 137, 0, undefined]);
});
