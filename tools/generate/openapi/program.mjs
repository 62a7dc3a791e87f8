/** The daemon's controllers as the compiler sees them. TypeScript 7 has no stable API for this, so it is version 6. */
import { readdirSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';

/** @import TS from '@typescript/typescript6' */

/** An `import` would first scan all of the compiler for its exports. @type {typeof TS} */
export const ts = createRequire(import.meta.url)('@typescript/typescript6');

export const root = join(import.meta.dirname, '../../..');
const DAEMON = join(root, 'apps/incusd/src');

const roots = readdirSync(DAEMON, { recursive: true, encoding: 'utf8' })
  .filter((name) => /\.(controller|upgrade)\.ts$/.test(name))
  .map((name) => join(DAEMON, name))
  .sort();

/** @type {TS.CompilerOptions} */
const options = {
  module: ts.ModuleKind.NodeNext,
  target: ts.ScriptTarget.ESNext,
  lib: ['lib.esnext.d.ts'],
  types: [],
  strict: true,
  experimentalDecorators: true,
};
const host = ts.createCompilerHost(options);
const resolutions = ts.createModuleResolutionCache(root, (name) => name, options);
// The API has no types from other packages than these, and parsing all would double the time.
host.resolveModuleNameLiterals = (names, file) =>
  names.map(({ text }) =>
    /^(\.|@incus\/|zod\b|@simplewebauthn\/)/.test(text)
      ? ts.resolveModuleName(text, file, options, host, resolutions)
      : { resolvedModule: undefined },
  );

const program = ts.createProgram(roots, options, host);
export const checker = program.getTypeChecker();
export const sources = roots.flatMap((path) => program.getSourceFile(path) ?? []);

/** @param {TS.Node} node @param {string} problem */
export function errorAt(node, problem) {
  const file = node.getSourceFile();
  return new Error(`${file.fileName}:${file.getLineAndCharacterOfPosition(node.getStart()).line + 1}: ${problem}`);
}

/** The value of a constant string. @param {TS.Expression} node @returns {string} */
export function textOf(node) {
  if (ts.isStringLiteralLike(node)) return node.text;
  const type = checker.getTypeAtLocation(node);
  if (type.isStringLiteral()) return type.value;
  throw errorAt(node, 'The OpenAPI generator needs a constant string here');
}

/** Follows imports. @param {TS.Node} node */
export function declarationOf(node) {
  const symbol = checker.getSymbolAtLocation(node);
  return (symbol && symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol)?.valueDeclaration;
}

/** The arguments of a decorator; undefined without it. @param {TS.HasDecorators} node @param {string} name */
export function decoratorOf(node, name) {
  for (const { expression } of ts.getDecorators(node) ?? [])
    if (ts.isCallExpression(expression) && expression.expression.getText() === name) return expression.arguments;
  return undefined;
}

/** @param {string} file In `libs/api`, without its extension. @param {string} name */
export function apiType(file, name) {
  const source = program.getSourceFile(join(root, `libs/api/dist/${file}.d.ts`));
  const found = source?.statements.find((node) => ts.isInterfaceDeclaration(node) && node.name.text === name);
  if (found === undefined) throw new Error(`libs/api/dist/${file}.d.ts has no interface "${name}". Run "npm run build"`);
  return checker.getTypeAtLocation(found);
}
