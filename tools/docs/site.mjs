/**
 * `npm run docs [-- --out FOLDER] [--base PATH]`: the manual as static pages with search, into `dist/manual`. Any web server can serve
 * them below `--base`. The default is `/documentation/`, where `incusd` serves the directory `INCUS_DOCUMENTATION`.
 */
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { DAEMON_BASE, writeManual } from './manual.mjs';

const root = join(import.meta.dirname, '../..');
const { values } = parseArgs({
  options: { out: { type: 'string', default: join(root, 'dist/manual') }, base: { type: 'string', default: DAEMON_BASE } },
});

writeManual({ root, out: resolve(values.out), base: values.base.replace(/\/?$/, '/') });
console.log(`The manual is in ${resolve(values.out)}`);
