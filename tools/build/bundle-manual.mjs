/** Builds the manual that the daemon serves at `/documentation/`. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { DAEMON_BASE, writeManual } from '../docs/manual.mjs';

const root = join(import.meta.dirname, '../..');
const out = join(root, 'apps/incusd/dist/manual');
rmSync(out, { recursive: true, force: true });
writeManual({ root, out, base: DAEMON_BASE });
