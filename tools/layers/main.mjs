/** `npm run layers`: fails for an import that rules.mjs forbids, for a cycle of imports, and for an export that only tests use. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { sourceFiles } from '../test/files.mjs';
import { root } from '../test/place.mjs';
import { resolveImport, specifiersIn } from './imports.mjs';
import { RULES } from './rules.mjs';
import { unusedExports } from './unused-exports.mjs';
import { violationsOf } from './violations.mjs';

const files = new Set(sourceFiles());
const modules = [...files].filter((file) => /^((apps|libs|test|tools)\/.*|jest\.config)\.[cm]?[jt]sx?$/.test(file));
const texts = new Map(modules.map((file) => [file, readFileSync(join(root, file), 'utf8')]));
const imports = new Map([...texts].map(([file, text]) => [file, specifiersIn(file, text).map((one) => resolveImport(one, file, files))]));

const violations = [...violationsOf(imports, RULES), ...unusedExports(texts)];
for (const violation of violations) console.error(violation);
console.log(`layers: ${violations.length} violations in ${modules.length} files`);
process.exitCode = violations.length === 0 ? 0 : 1;
