/** Writes docs/reference/openapi.json. The compiler takes seconds, so it runs only if the sources or that file have changed. */
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Stamp } from '../../build/stamp.mjs';

const root = join(import.meta.dirname, '../../..');
const target = join(root, 'docs/reference/openapi.json');
const libraries = readdirSync(join(root, 'libs')).map((name) => `libs/${name}/dist`);
const inputs = [...libraries, 'apps/incusd/src', 'apps/incusd/dist/core/http', 'tools/generate', 'package.json', 'package-lock.json'];
const stamp = new Stamp(join(root, '.build/openapi.stamp'), {
  inputs: inputs.map((path) => join(root, path)),
  outputs: [target],
  settings: [],
});

if (!stamp.isCurrent()) {
  writeFileSync(target, (await import('./document.mjs')).DESCRIPTION);
  stamp.save();
}
