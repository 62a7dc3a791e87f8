/** `node test/confinement/record.mjs`, as root: see record.ts. */
import { execFileSync, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { OWN_NETWORK } from '../../tools/test/place.mjs';
import { runBundled } from '../harness/bundled.mjs';

const IN_NAMESPACES = '--in-namespaces';

if (process.argv.includes(IN_NAMESPACES)) {
  await runBundled('test/confinement/record.ts');
} else {
  // The namespaces have no way out, so the daemon is downloaded first. They also keep it from asking its image servers.
  const prepare = [join(import.meta.dirname, '../../tools/test/prepare.mjs'), 'stock daemon 7.0'];
  const printed = execFileSync(process.execPath, prepare, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] });
  const { environment } = JSON.parse(printed.trim().split('\n').at(-1) ?? '');
  const [program, ...args] = [...OWN_NETWORK, process.execPath, import.meta.filename, IN_NAMESPACES];
  process.exitCode = spawnSync(program, args, { env: { ...process.env, ...environment }, stdio: 'inherit' }).status ?? 1;
}
