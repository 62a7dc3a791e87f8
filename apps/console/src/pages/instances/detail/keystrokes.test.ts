import { expect, test } from '@jest/globals';
import { chordsOf, LAYOUTS } from './keystrokes.js';

const codes = (...args: Parameters<typeof chordsOf>): string[] => chordsOf(...args).map((chord) => chord.map(([, code]) => code).join('+'));

test.each(Object.keys(LAYOUTS) as (keyof typeof LAYOUTS)[])('the layout %s has its own keys for every ASCII character', (name) => {
  expect([LAYOUTS[name].plain.length, LAYOUTS[name].shifted.length]).toEqual([48, 48]);
  const typed = Array.from({ length: 95 }, (_, index) => codes(String.fromCharCode(32 + index), name).join());
  expect(new Set(typed).size).toBe(95);
});

test('a character is typed at its place in the layout', () => {
  expect(codes('z@?\r\n', 'US')).toEqual(['KeyZ', 'ShiftLeft+Digit2', 'ShiftLeft+Slash', 'Enter']);
  expect(codes('z@^', 'German')).toEqual(['KeyY', 'AltRight+KeyQ', 'Backquote', 'Space']);
});

test('a character without a key is refused', () => {
  expect(() => chordsOf('aü', 'US')).toThrow('the US keyboard has no key for "ü"');
});
