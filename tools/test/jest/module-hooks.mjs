/** Hooks for Node's module loader: tests run on the TypeScript sources, not on what the build made of them. */
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { compile } from './compile.mjs';

const ROOT = new URL('../../../', import.meta.url).href;
const GLOBALS = new URL('globals.mjs', import.meta.url).href;

/**
 * @param {string} specifier
 * @param {string} parent
 * @returns {string | undefined} The URL of the TypeScript file that an import of a `.js` file stands for.
 */
function sourceOf(specifier, parent) {
  if (!specifier.endsWith('.js')) return undefined;
  const path = specifier.replace(/^@incus\/([a-z]+)-app\//, `${ROOT}apps/$1/src/`).replace(/^@incus\/([a-z]+)\//, `${ROOT}libs/$1/src/`);
  if (path === specifier && !specifier.startsWith('.')) return undefined;
  const source = new URL(path.replace(/\.js$/, '.ts'), parent);
  return existsSync(source) ? source.href : undefined;
}

/** @type {import('node:module').ResolveHookSync} */
export function resolve(specifier, context, next) {
  const { parentURL = '' } = context;
  if (!parentURL.startsWith(ROOT) || parentURL.includes('/node_modules/', ROOT.length - 1)) return next(specifier, context);
  const url = specifier === '@jest/globals' ? GLOBALS : sourceOf(specifier, parentURL);
  return url === undefined ? next(specifier, context) : { url, format: 'module', shortCircuit: true };
}

/** @type {import('node:module').LoadHookSync} */
export function load(url, context, next) {
  if (!url.endsWith('.ts')) return next(url, context);
  return { format: 'module', source: compile(fileURLToPath(url)).code, shortCircuit: true };
}
