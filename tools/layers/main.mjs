/** `npm run layers`: fails for an import that rules.mjs forbids, and for files that import each other in a cycle. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { sourceFiles } from '../test/files.mjs';
import { root } from '../test/place.mjs';
import { resolveImport, specifiersIn } from './imports.mjs';
import { RULES } from './rules.mjs';
import { violationsOf } from './violations.mjs';

const files = new Set(sourceFiles());
const modules = [...files].filter((file) => /^((apps|libs|test|tools)\/.*|jest\.config)\.[cm]?[jt]sx?$/.test(file));
/** @param {string} file */
const importsOf = (file) =>
  specifiersIn(file, readFileSync(join(root, file), 'utf8')).map((specifier) => resolveImport(specifier, file, files));

const violations = violationsOf(new Map(modules.map((file) => [file, importsOf(file)])), RULES);
for (const violation of violations) console.error(violation);
console.log(`layers: ${violations.length} violations of tools/layers/rules.mjs in ${modules.length} files`);
process.exitCode = violations.length === 0 ? 0 : 1;
