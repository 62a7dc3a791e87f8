/**
 * `node tools/node.mjs MAJOR`: fetches the pinned Node 20, 22, 24 or 26 with npm, and prints its `bin` directory. To compile add-ons with its
 * headers, set `npm_config_nodedir` to the parent of that directory.
 */
import { join } from 'node:path';
import { install } from './downloads/install.mjs';

const [major = ''] = process.argv.slice(2);
if (/^\d+$/.test(major)) console.log(join(install(`node-${major}`), 'bin'));
else {
  console.error('usage: node tools/node.mjs 20|22|24|26');
  process.exitCode = 2;
}
