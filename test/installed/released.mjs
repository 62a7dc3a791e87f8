/** The Debian packages of the previous release, from this clone's history. `node test/installed/released.mjs` builds them ahead of the tests. */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { cached, run } from '../fixtures/images/debian-disk.mjs';
import { fromReleased, PREVIOUS } from '../fixtures/released-sources.mjs';

export async function releasedPackages() {
  const { commit } = PREVIOUS;
  const directory = await cached(`packages-${commit}`, async (_work, made) => {
    const checkout = fromReleased(commit, (built) => built);
    run(process.execPath, join(checkout, 'tools/package/main.mjs'), 'incus-ts-node', 'incus-ts-client', 'incus-ts', '--out', made);
  });
  return (await readdir(directory)).filter((name) => name.endsWith('.deb')).map((name) => join(directory, name));
}

if (process.argv[1] === import.meta.filename) console.log((await releasedPackages()).join('\n'));
