/** Finds what a source file imports. Paths are relative to the root of the repository. */
import { existsSync } from 'node:fs';
import { createRequire, isBuiltin } from 'node:module';
import { dirname, join } from 'node:path';

/** @import TS from '@typescript/typescript6' */

/** @type {typeof TS} */
const ts = createRequire(import.meta.url)('@typescript/typescript6');
const PARSING = { languageVersion: ts.ScriptTarget.Latest, jsDocParsingMode: ts.JSDocParsingMode.ParseNone };

/** @param {TS.Node} node */
function importedBy(node) {
  if (ts.isImportDeclaration(node) || ts.isExportDeclaration(node)) return node.moduleSpecifier;
  if (ts.isImportTypeNode(node) && ts.isLiteralTypeNode(node.argument)) return node.argument.literal;
  if (ts.isExternalModuleReference(node)) return node.expression;
  if (!ts.isCallExpression(node)) return undefined;
  const callee = node.expression;
  const isImport = callee.kind === ts.SyntaxKind.ImportKeyword || (ts.isIdentifier(callee) && callee.text === 'require');
  return isImport ? node.arguments[0] : undefined;
}

/**
 * Imports of types count, except those in comments.
 * @param {string} file
 * @param {string} text
 */
export function specifiersIn(file, text) {
  /** @type {Set<string>} */
  const found = new Set();
  /** @param {TS.Node} node */
  function visit(node) {
    const imported = importedBy(node);
    if (imported !== undefined && ts.isStringLiteralLike(imported)) found.add(imported.text);
    ts.forEachChild(node, visit);
  }
  visit(ts.createSourceFile(file, text, PARSING));
  return [...found];
}

/** @param {string} specifier */
function isInstalled(specifier) {
  try {
    return existsSync(new URL(import.meta.resolve(specifier)));
  } catch (error) {
    const { code } = /** @type {NodeJS.ErrnoException} */ (error);
    if (code === 'ERR_MODULE_NOT_FOUND' || code === 'ERR_PACKAGE_PATH_NOT_EXPORTED') return false;
    throw error;
  }
}

/**
 * @param {string} specifier
 * @param {string} importer
 * @param {ReadonlySet<string>} files All source files.
 * @returns The path of a source file, or `node:NAME`, `npm:NAME`, `built:PATH` or `unresolved:SPECIFIER`.
 */
export function resolveImport(specifier, importer, files) {
  if (isBuiltin(specifier)) return specifier.replace(/^(node:)?/, 'node:');
  if (!/^(\.|@incus\/)/.test(specifier)) return `${isInstalled(specifier) ? 'npm' : 'unresolved'}:${specifier}`;
  const path = specifier.startsWith('.')
    ? join(dirname(importer), specifier)
    : specifier.replace(/^@incus\/([^/]+)-app\//, 'apps/$1/src/').replace(/^@incus\/([^/]+)\//, 'libs/$1/src/');
  if (/(^|\/)(dist|\.build)\//.test(path)) return `built:${path}`;
  const candidates = [path.replace(/\.js$/, '.ts'), path.replace(/\.js$/, '.tsx'), path];
  return candidates.find((candidate) => files.has(candidate)) ?? `unresolved:${specifier}`;
}
