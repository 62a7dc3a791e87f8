import { formatByteSize } from '@incus/api/values/units.js';
import { invalid } from '@incus/base/fault.js';
import { normalName } from '../archive/archive-policy.js';
import { openContent } from '../archive/archive-stream.js';
import { TarReader } from '../archive/tar-reader.js';
import { statfs } from '../../host/lanes/files.js';

/** Honest images grow by a factor of 2 to 5 when they are unpacked. */
const EXPANSION_MAX = 100;
const ALWAYS_ALLOWED_BYTES = 1024 ** 3;
/** What a file or a directory takes besides its data. */
const BLOCK_BYTES = 4096;

/**
 * What is unpacked may take half of the free space of `folder`: the packed image needs room too.
 * @returns A function that counts unpacked bytes, and returns their sum. It throws Fault `invalid` for too many.
 */
export async function expansionLimit(packedBytes: number, folder: string): Promise<(bytes: number) => number> {
  const { bavail, bsize } = await statfs(folder);
  const plausible = ALWAYS_ALLOWED_BYTES + EXPANSION_MAX * packedBytes;
  let sum = 0;
  return (bytes) => {
    sum += bytes;
    if (sum > plausible) throw invalid(`The layers of the image expand to more than ${EXPANSION_MAX} times their size`);
    if (sum > (bavail * bsize) / 2)
      throw invalid(`The image is too large to unpack: the directory of images has ${formatByteSize(bavail * bsize)} free`);
    return sum;
  };
}

/**
 * Reads layers before umoci does, which has no limits.
 *
 * @param packedBytes The size of all layers.
 * @returns The bytes that they take when unpacked.
 * @throws Fault `invalid` for a name that leaves the tree, and for layers that expand too much
 */
export async function checkLayers(files: readonly string[], packedBytes: number, folder: string, signal: AbortSignal): Promise<number> {
  const admit = await expansionLimit(packedBytes, folder);
  let bytes = 0;
  for (const file of files) {
    const archive = await openContent(file);
    try {
      const reader = new TarReader(archive.tar);
      let directory = '';
      for (let entry = await reader.next(); entry !== undefined; entry = await reader.next()) {
        signal.throwIfAborted();
        const parents = normalName(entry.name).split('/').slice(0, -1);
        if (entry.kind === 'hardlink') normalName(entry.linkName);
        // umoci fills the holes of sparse files, and creates the directories that an entry takes for granted.
        bytes = admit((entry.sparse?.realBytes ?? entry.storedBytes) + BLOCK_BYTES * (1 + newDirectories(directory, parents)));
        directory = normalName(entry.name);
      }
      await archive.finish();
    } finally {
      archive.close();
    }
  }
  return bytes;
}

/** How many of an entry's parents are not on the path of the entry before it. */
function newDirectories(previous: string, parents: readonly string[]): number {
  const known = previous.split('/');
  const first = parents.findIndex((name, depth) => name !== known[depth]);
  return first < 0 ? 0 : parents.length - first;
}
