import { expect, test } from '@jest/globals';
import { command, group } from './command.js';
import { GLOBAL_FLAGS } from './global-flags.js';
import { resolve } from './resolve.js';
import { lxdFlagHabit, lxdHabit } from './lxd-habits.js';
import { suggestions } from './suggest.js';
import { textFlag } from './flags.js';

const leaf = (name: string, aliases: string[] = []) =>
  command({ name, aliases, short: '', flags: { format: textFlag('', { short: 'f' }) }, run: () => undefined });
const tree = group({
  name: 'config',
  short: '',
  commands: [leaf('get'), group({ name: 'device', short: '', commands: [leaf('add', ['create']), leaf('remove', ['rm'])] })],
});
const found = (...argv: string[]): string => {
  const { path, argv: rest } = resolve(tree, argv, GLOBAL_FLAGS);
  return `${path.map((step) => step.name).join(' ')}: ${rest.join(' ')}`;
};

test('groups are walked down by names and aliases, whatever flags stand between', () => {
  expect(found('get', 'c1', 'key')).toBe('config get: c1 key');
  expect(found('--project', 'device', 'device', '-q', 'create', 'c1')).toBe('config device add: --project device -q c1');
  expect(found('device', 'delete', 'c1')).toBe('config device remove: c1');
  expect(found('device', 'nope')).toBe('config device: nope');
});

test('a word after -- names no command', () => {
  expect(found('--', 'get')).toBe('config: -- get');
});

test('close names are suggested', () => {
  expect(suggestions('lst', ['list', 'launch'])).toBe('\n\nDid you mean this?\n\tlist\n');
  expect(suggestions('zzz', ['list'])).toBe('');
});

test('who types what LXD has is told the command of today', () => {
  expect(lxdHabit(['snapshot'], ['web', 'before'])).toBe('\n\nDid you mean this?\n\tincus snapshot create web before\n');
  expect(lxdHabit(['restore'], ['web', 'before'])).toContain('incus snapshot restore web before');
  expect(lxdHabit(['lst'], [])).toBe('');
  expect(lxdFlagHabit(['create'], ['--auto'])).toContain('incus admin init --auto\n');
  expect(lxdFlagHabit(['config', 'trust', 'add'], ['me.crt', '--name', 'me'])).toContain(
    'incus config trust add-certificate me.crt --name me\n',
  );
  expect(lxdFlagHabit(['config', 'trust', 'add'], ['--name', 'me'])).toContain('incus config trust add me\n');
  expect(lxdFlagHabit(['create'], ['--nothing'])).toBe('');
});
