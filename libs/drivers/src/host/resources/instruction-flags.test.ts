import { expect, test } from '@jest/globals';
import { instructionFlags, unfitFlags } from './instruction-flags.js';

test('only the flags that programs use count', () => {
  expect(instructionFlags('processor\t: 0\nflags\t\t: fpu sse4_2 hypervisor avx2 ibrs erms\n')).toEqual(['sse4_2', 'avx2', 'erms']);
  expect(instructionFlags('Features\t: fp asimd sve\n')).toEqual(['fp', 'asimd', 'sve']);
});

test('a target may have more instructions, but not more registers', () => {
  expect(unfitFlags(['avx'], ['avx', 'avx2'])).toEqual({ without: [], with: [] });
  expect(unfitFlags(['avx', 'avx2'], ['avx', 'avx512f'])).toEqual({ without: ['avx2'], with: ['avx512f'] });
});
