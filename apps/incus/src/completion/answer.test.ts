import { expect, test } from '@jest/globals';
import { suggestionLines } from './answer.js';

test.each(['web$(>ran)', 'web`id`', 'web;id', 'web --force', 'web\nid', 'web\tid', "web'", 'web|id', 'web!!', 'web*', '~root', 'a{b,c}'])(
  'the name %j is not offered to a shell',
  (text) => expect(suggestionLines([{ text }, { text: 'web' }], true)).toEqual(['web']),
);

test('names, keys, paths and addresses are offered', () => {
  const words = ['local:web/snap0', 'limits.cpu=', 'debian/12', 'fd42::1', 'oidc/ann@example.org', '--project', 'bücher'];
  const suggestions = words.map((text) => ({ text }));
  expect(suggestionLines(suggestions, true)).toEqual(words);
});

test('a word is offered once, and its explanation ends before a control character', () => {
  const suggestions = [
    { text: 'a', about: 'First' },
    { text: 'a', about: 'Second\u001b[2J' },
  ];
  expect([suggestionLines(suggestions, true), suggestionLines(suggestions, false)]).toEqual([['a\tSecond'], ['a']]);
});

test('words that differ only in case have no explanation, which bash would insert with completion-ignore-case', () => {
  const suggestions = ['web', 'wEb'].map((text) => ({ text, about: '$(id)' }));
  expect(suggestionLines(suggestions, true)).toEqual(['web', 'wEb']);
});
