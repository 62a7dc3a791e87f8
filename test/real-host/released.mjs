/** The Debian packages of releases, from this clone's history. `node test/real-host/released.mjs` builds them ahead of the tests. */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { cached, run } from '../fixtures/images/debian-disk.mjs';
import { fromReleased } from '../fixtures/released-sources.mjs';

export const COMMITS = { '0.3.0': 'a6092055', '0.4.0': '6538bcf6' };

/** @param {string} commit */
export async function releasedPackages(commit) {
  const directory = await cached(`packages-${commit}`, async (_work, made) => {
    const checkout = fromReleased(commit, (built) => built);
    run(process.execPath, join(checkout, 'tools/package/main.mjs'), 'incus-ts-node', 'incus-ts-client', 'incus-ts', '--out', made);
  });
  return (await readdir(directory)).filter((name) => name.endsWith('.deb')).map((name) => join(directory, name));
}

if (process.argv[1] === import.meta.filename)
  for (const commit of Object.values(COMMITS)) console.log((await releasedPackages(commit)).join('\n'));
