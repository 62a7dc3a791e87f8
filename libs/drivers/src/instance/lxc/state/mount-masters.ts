/**
 * CRIU takes mounts that were slaves of the same mount of the host for parts of one file system. Its restore then fails on a different
 * host or pool. So a dump forgets these masters, and a restored container sees no mount that the host makes later.
 */
import { join } from 'node:path';
import { readdir, readFile, writeFile } from '../../../host/lanes/files.js';
import { type Field, fieldsIn, messagesIn, setNumber } from './criu-images.js';

/** Fields of CRIU's message `mnt_entry`. */
const [SHARED_ID, MASTER_ID] = [10, 11];

/** Changes the images in place. @throws Fault */
export function clearOuterMasters(images: readonly Buffer[]): void {
  const numbersIn = (image: Buffer, wanted: number): Field[] =>
    messagesIn(image).flatMap((message) => fieldsIn(image, message).filter(({ field, value }) => field === wanted && value !== undefined));
  const own = new Set(images.flatMap((image) => numbersIn(image, SHARED_ID).map(({ value }) => value)));
  for (const image of images) for (const master of numbersIn(image, MASTER_ID)) if (!own.has(master.value)) setNumber(image, master, 0);
}

export async function forgetOuterMasters(directory: string): Promise<void> {
  const paths = (await readdir(directory)).filter((name) => name.startsWith('mountpoints-')).map((name) => join(directory, name));
  const files = await Promise.all(paths.map(async (path) => ({ path, image: await readFile(path) })));
  clearOuterMasters(files.map(({ image }) => image));
  for (const { path, image } of files) await writeFile(path, image);
}
