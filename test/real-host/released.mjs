/** The Debian packages of release 0.3.0, from this clone's history. `node test/real-host/released.mjs` builds them ahead of the tests. */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { cached, run } from '../fixtures/images/debian-disk.mjs';
import { fromReleased } from '../fixtures/released-sources.mjs';

const COMMIT = 'a6092055';

export async function releasedPackages() {
  const directory = await cached(`packages-${COMMIT}`, async (_work, made) => {
    const checkout = fromReleased(COMMIT, (built) => built);
    run(process.execPath, join(checkout, 'tools/package/main.mjs'), 'incus-ts-node', 'incus-ts-client', 'incus-ts', '--out', made);
  });
  return (await readdir(directory)).filter((name) => name.endsWith('.deb')).map((name) => join(directory, name));
}

if (process.argv[1] === import.meta.filename) console.log((await releasedPackages()).join('\n'));
