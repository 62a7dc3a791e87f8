import { execFileSync } from 'node:child_process';
import { expect, test } from '@jest/globals';
import { incus, withInput } from './commands.js';

const run = (line: string): string =>
  execFileSync('sh', ['-c', `incus() { printf '[%s]' "$@"; cat; }; ${line}`], { encoding: 'utf8', input: '' });

test('a shell reads the arguments and the input as they were given', () => {
  const odd = `it's $HOME; \`id\` "x"\nEOF\n`;
  expect(run(withInput(incus('config', false, ['set', undefined], odd, ''), odd))).toBe(`[config][set][${odd}][]${odd}`);
});
