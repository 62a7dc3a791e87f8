/** Records which npm packages a bundler has put into its output, for the SBOM. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';

/** @typedef {'cli' | 'quick' | 'daemon' | 'console'} Bundle */

const root = join(import.meta.dirname, '../..');

/** @param {string} bundle */
export const contentsFile = (bundle) => join(root, `.build/contents/${bundle}.json`);

/** @param {import('esbuild').Metafile} metafile @returns The source files that have code in the output. */
export const bundledFiles = ({ outputs }) =>
  Object.values(outputs).flatMap(({ inputs }) => Object.keys(inputs).filter((path) => inputs[path]?.bytesInOutput !== 0));

/** @param {Bundle} bundle @param {readonly string[]} files Absolute, or relative to the repository. */
export function recordContents(bundle, files) {
  const packages = files.flatMap((file) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(relative(root, resolve(root, file))) ?? []);
  mkdirSync(dirname(contentsFile(bundle)), { recursive: true });
  writeFileSync(contentsFile(bundle), JSON.stringify([...new Set(packages)].sort()));
}

/** @param {Bundle} bundle @returns {string[]} The directories of its npm packages, relative to the repository. */
export function contentsOf(bundle) {
  if (!existsSync(contentsFile(bundle))) throw new Error(`${contentsFile(bundle)} is missing: run 'npm run build' first`);
  return JSON.parse(readFileSync(contentsFile(bundle), 'utf8'));
}
