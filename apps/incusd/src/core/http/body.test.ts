import { expect, test } from '@jest/globals';
import { parseJson, receiveJson } from './body.js';

const parsed = (text: string): unknown => parseJson(Buffer.from(text));

test('halves of surrogate pairs become the replacement character', () => {
  expect(parsed('{"a":"x\\ud800y","\\uDC00":"\\ud83d\\ude00"}')).toEqual({ a: 'x\ufffdy', '\ufffd': '\u{1f600}' });
  expect(parsed('"\\ud83d\\ud83d\\ude00\\ude00"')).toBe('\ufffd\u{1f600}\ufffd');
});

test('what only looks like such an escape stays', () => {
  expect(parsed('"\\\\ud800 \\n \\u00e9"')).toBe('\\ud800 \n \u00e9');
});

test('an empty body is nothing, a broken one is refused', () => {
  expect(parsed('')).toBeUndefined();
  expect(() => parsed('{')).toThrow('Invalid JSON');
});

test('a body may be as long as the limit, and no longer', async () => {
  const text = (bytes: number): Buffer[] => [Buffer.from('"'), Buffer.alloc(bytes - 2, 'x'), Buffer.from('"')];
  const limit = 8 * 1024 * 1024;
  expect(await receiveJson(chunks(text(limit)))).toHaveLength(limit - 2);
  await expect(receiveJson(chunks(text(limit + 1)))).rejects.toMatchObject({
    kind: 'too-large',
    message: 'The request body is larger than 8MiB',
  });
});

async function* chunks(parts: readonly Buffer[]): AsyncGenerator<Buffer> {
  yield* parts;
}
