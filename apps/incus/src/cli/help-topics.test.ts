import { expect, test } from '@jest/globals';
import { COMMANDS } from '../commands/tree.js';
import { group } from './command.js';
import { HELP_TOPICS } from './help-topics.js';
import { usageText } from './help.js';

const root = group({ name: 'incus', short: '', commands: COMMANDS.map((entry) => group({ ...entry, commands: [] })) });
const namesIn = (text: string): string[] => text.match(/(?<=^ {2})[a-z-]+(?= +[A-Z])/gm) ?? [];
const visible = COMMANDS.filter(({ hidden }) => !hidden).map(({ name }) => name);

test('each visible command has one heading', () => {
  expect(Object.values(HELP_TOPICS).flat().sort()).toEqual([...visible, 'help'].sort());
});

test('the help lists each command once, below its heading', () => {
  const text = usageText(root, { path: ['incus'] });
  expect(namesIn(text).sort()).toEqual(visible);
  expect(text).toMatch(/Available Commands:\n\nCreate and delete instances:\n {2}launch +Create and start/);
});

test('with --all the list is alphabetical and has no headings, for scripts', () => {
  const list = /Available Commands:\n(.*?)\n\n/s.exec(usageText(root, { path: ['incus'], all: true }))?.[1] ?? '';
  expect(namesIn(list)).toEqual(COMMANDS.map(({ name }) => name));
});
