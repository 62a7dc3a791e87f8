import { expect, test } from '@jest/globals';
import { resolveImport, specifiersIn } from './imports.mjs';
import { RULES } from './rules.mjs';
import { violationsOf } from './violations.mjs';

/** @param imports The specifiers in each file. */
function judge(imports: Record<string, string[]>): string[] {
  const files = new Set(Object.keys(imports));
  const graph = Object.entries(imports).map(([file, all]) => [file, all.map((one) => resolveImport(one, file, files))] as const);
  return violationsOf(new Map(graph), RULES);
}

test('every form of import is found, but none in a comment or a string', () => {
  const text = `import 'a'; import type { B } from 'b'; export * from 'c'; export type { D } from 'd';
    type E = import('e').E; import f = require('f');
    const page = <p onClick={() => import('g')}>It's {require('h')}</p>;
    // import 'comment';
    const code = "import 'string'";`;
  expect(specifiersIn('page.tsx', text).join('')).toBe('abcdefgh');
});

const TARGETS = {
  'libs/db/src/store/store.ts': [],
  'apps/incusd/src/main.ts': [],
  'apps/incusd/src/server/a.controller.ts': [],
  'apps/incusd/src/server/a.module.ts': [],
};

test.each([
  ['libs/api/src/a.ts', '@incus/db/store/store.js', 'layer libs/api'],
  ['apps/incus/src/a.ts', '@incus/incusd-app/main.js', 'layer apps/incus'],
  ['libs/db/src/sqlite/a.ts', '../store/store.js', 'imports only directories below it'],
  ['libs/db/src/unlisted/a.ts', '../store/store.js', 'has a place'],
  ['libs/db/src/a.ts', '@nestjs/common', '@nestjs stays in'],
  ['libs/db/src/a.ts', 'yaml', 'yaml stays in'],
  ['libs/base/src/a.ts', 'fs', 'import nothing from Node'],
  ['libs/db/src/a.ts', 'node:child_process', 'starts processes'],
  ['apps/incusd/src/server/a.ts', '../main.js', 'puts the daemon together'],
  ['apps/incusd/src/server/a.ts', './a.controller.js', 'controllers are known'],
  ['apps/incusd/src/server/a.service.ts', './a.module.js', 'services do not know'],
  ['tools/a.mjs', './missing.mjs', 'no unresolved imports'],
  ['tools/a.mjs', 'missing-package', 'no unresolved imports'],
  ['tools/a.mjs', 'ws/missing', 'no unresolved imports'],
])('%s may not import %s', (file, specifier, rule) => {
  expect(judge({ ...TARGETS, [file]: [specifier] })).toEqual([expect.stringContaining(rule)]);
});

test('a higher layer and a test may import the store', () => {
  const store = ['@incus/db/store/store.js'];
  expect(judge({ ...TARGETS, 'apps/incusd/src/a.ts': store, 'libs/api/src/a.test.ts': store })).toEqual([]);
});

test('a benchmark may not import jest through a fixture', () => {
  expect(judge({ 'test/bench/a.ts': ['../fixtures/b.js'], 'test/fixtures/b.ts': ['@jest/globals'] })).toEqual([
    expect.stringContaining('test/bench/a.ts -> test/fixtures/b.ts -> npm:@jest/globals'),
  ]);
});

test('a cycle is reported with its files, and two ways to one file are no cycle', () => {
  const imports = { 'a.ts': ['./b.js', './c.js'], 'b.ts': ['./c.js'], 'c.tsx': [] };
  expect(judge(imports)).toEqual([]);
  expect(judge({ ...imports, 'c.tsx': ['./b.js'] })).toEqual(['no cycles: b.ts -> c.tsx -> b.ts']);
});
