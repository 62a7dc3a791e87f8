/** `node test/docker/record.mjs`, as root: see record.ts. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { unpack } from '../../tools/debian.mjs';
import { cache } from '../../tools/test/place.mjs';
import { runBundled } from '../harness/bundled.mjs';

const root = join(cache, 'docker-compose');
const program = join(root, 'usr/libexec/docker/cli-plugins/docker-compose');
if (!existsSync(program) && !unpack(['docker-compose'], { root, state: `${root}-apt`, suites: ['trixie'] }, console.log)) process.exit(1);
process.env['INCUS_TEST_COMPOSE'] = program;
await runBundled('test/docker/record.ts');
