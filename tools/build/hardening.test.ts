import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { testIf } from '../../test/fixtures/skip.js';

const SIDECAR = join(import.meta.dirname, '../../.build/native/incus-sidecar');
const QUICK = join(import.meta.dirname, '../../apps/incus/dist/incus-quick');
const run = (program: string, ...args: readonly string[]): string =>
  execFileSync(program, args, { encoding: 'utf8', env: { ...process.env, LC_ALL: 'C' } });

/** @param own One of our functions that has a buffer. The static C library has protected functions in any case. */
function expectHardened(program: string, own: string): void {
  const headers = run('readelf', '--wide', '--program-headers', '--dynamic', program);
  expect(headers).toMatch(/FLAGS_1.* NOW PIE/);
  expect(headers).toContain('GNU_RELRO');
  expect(headers).toMatch(/GNU_STACK.* RW +0x/);
  expect(headers).not.toMatch(/INTERP|NEEDED/);
  const code = run('objdump', `--disassemble=${own}`, program);
  expect(code).toContain('<__stack_chk_fail');
  expect(code).toMatch(/<_+[a-z]+_chk>/);
}

test('the native helper is a static PIE with full RELRO, stack protector and FORTIFY', () => expectHardened(SIDECAR, 'command_exec'));

testIf(existsSync(QUICK), 'the build has no QuickJS')('the client without Node is hardened in the same way', () =>
  expectHardened(QUICK, 'main'),
);
