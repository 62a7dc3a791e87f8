import { describe, expect, test } from '@jest/globals';

import { compileRegex } from './linear-regex.js';

const matches = (source: string, text: string, ignoreCase = false): boolean | undefined => compileRegex(source, { ignoreCase })?.test(text);

describe('regular expressions of RE2', () => {
  test.each([
    ['abc', 'xabcx', true],
    ['^abc$', 'xabc', false],
    ['a|b|cd', 'xcd', true],
    ['^(a|b)*c$', 'ababc', true],
    ['^(?:ab)+$', 'ababa', false],
    ['^a?b$', 'b', true],
    ['^a{2,3}$', 'aaaa', false],
    ['^a{2,3}$', 'aaa', true],
    ['^a{2,}$', 'aaaaaa', true],
    ['^a{2}$', 'aaa', false],
    ['^a{,2}$', 'a{,2}', true],
    ['^[a-c]+$', 'abcabc', true],
    ['^[^a-c]+$', 'xyz', true],
    ['^[]a]+$', ']a]', true],
    ['^[a-]+$', 'a-a', true],
    ['^[\\d-x]+$', '1-x', true],
    ['^[[:alpha:]]+$', 'abZ', true],
    ['^[[:^alpha:]]+$', '123', true],
    ['^\\d+\\.\\w*$', '12.a_1', true],
    ['\\bfoo\\b', 'a foo b', true],
    ['\\bfoo\\b', 'afoo', false],
    ['^\\p{Greek}+$', 'αβ', true],
    ['^\\pL+$', 'aβ', true],
    ['^\\PL+$', '12', true],
    ['^\\Qa.b\\E$', 'a.b', true],
    ['^a.b$', 'a\nb', false],
    ['(?s)^a.b$', 'a\nb', true],
    ['(?m)^b$', 'a\nb', true],
    ['(?i)ABC', 'abc', true],
    ['(?i:A)b', 'aB', false],
    ['^\\x41\\x{42}\\103$', 'ABC', true],
    ['^(?P<n>a)(?<m>b)$', 'ab', true],
    ['', 'anything', true],
    ['^$', '', true],
    ['a*?', '', true],
  ])('%s on %j', (source, text, expected) => {
    expect(matches(source, text)).toBe(expected);
  });

  test('case is ignored on request, also in classes', () => {
    expect(matches('^[a-c]X$', 'Bx', true)).toBe(true);
    expect(matches('^[^a]$', 'A', true)).toBe(false);
    expect(matches('^ärger$', 'ÄRGER', true)).toBe(true);
  });

  test.each([
    '(',
    ')',
    'a**',
    'a{2}{3}',
    '*a',
    '[b-a]',
    '[a',
    '(?=a)',
    '(?<!a)',
    '\\1',
    '\\Z',
    '(?z)',
    'a{1001}',
    '\\p{Nope}',
    '\\',
    '[[:nope:]]',
  ])('%s is refused', (source) => {
    expect(compileRegex(source, { ignoreCase: false })).toBeUndefined();
  });

  test('nested repetitions do not take exponential time', () => {
    // Goal: no expression of a client may stop the event loop. Method: the classic bomb for backtracking engines; with one, this
    // test would not end.
    expect(matches('^(a+)+$', `${'a'.repeat(5000)}b`)).toBe(false);
    expect(matches('^(a|aa)+$', `${'a'.repeat(5000)}b`)).toBe(false);
  });

  test('an expression with too many states or too deep nesting is refused', () => {
    expect(compileRegex('((a{100}){100}){100}', { ignoreCase: false })).toBeUndefined();
    expect(compileRegex(`${'('.repeat(1000)}a${')'.repeat(1000)}`, { ignoreCase: false })).toBeUndefined();
  });
});
