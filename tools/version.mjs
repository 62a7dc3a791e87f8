import { readFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * The version of the programs, the packages and the client library. Only the top package.json sets it.
 * @type {string}
 */
export const VERSION = JSON.parse(readFileSync(join(import.meta.dirname, '../package.json'), 'utf8')).version;
