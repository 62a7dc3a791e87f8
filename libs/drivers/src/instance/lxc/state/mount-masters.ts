/**
 * CRIU takes mounts that were slaves of the same mount of the host for parts of one file system. Its restore then fails on a different
 * host or pool. So a dump forgets these masters, and a restored container sees no mount that the host makes later.
 */
import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { readdir, readFile, writeFile } from '../../../host/lanes/files.js';

/** Fields of CRIU's message `mnt_entry`. */
const [SHARED_ID, MASTER_ID] = [10, 11];
const [VARINT, WITH_LENGTH] = [0, 2];
/** Two magic numbers come before the messages, and its length before each message. */
const [HEADER_BYTES, LENGTH_BYTES] = [8, 4];

interface NumberField {
  readonly field: number;
  readonly value: number;
  readonly start: number;
  readonly end: number;
}

const damaged = (): Fault => new Fault('internal', 'The list of mounts that CRIU has written has an unknown format');

function numbersIn(image: Buffer): NumberField[] {
  const found: NumberField[] = [];
  let at = HEADER_BYTES;
  const varint = (): number => {
    for (let value = 0, weight = 1; at < image.length; weight *= 128) {
      const byte = image.readUInt8(at++);
      value += (byte & 0x7f) * weight;
      if (byte < 0x80) return value;
    }
    throw damaged();
  };
  while (at < image.length) {
    if (at + LENGTH_BYTES > image.length) throw damaged();
    const end = at + LENGTH_BYTES + image.readUInt32LE(at);
    for (at += LENGTH_BYTES; at < end; ) {
      const [tag, start, value] = [varint(), at, varint()];
      if (tag % 8 === VARINT) found.push({ field: Math.floor(tag / 8), value, start, end: at });
      else if (tag % 8 === WITH_LENGTH) at += value;
      else throw damaged();
    }
    if (at !== end || end > image.length) throw damaged();
  }
  return found;
}

/** Changes the images in place. Each zero keeps the width of the number that it replaces. @throws Fault */
export function clearOuterMasters(images: readonly Buffer[]): void {
  const own = new Set(images.flatMap(numbersIn).flatMap(({ field, value }) => (field === SHARED_ID ? value : [])));
  for (const image of images)
    for (const { field, value, start, end } of numbersIn(image))
      if (field === MASTER_ID && !own.has(value)) image.fill(0x80, start, end - 1).writeUInt8(0, end - 1);
}

export async function forgetOuterMasters(directory: string): Promise<void> {
  const paths = (await readdir(directory)).filter((name) => name.startsWith('mountpoints-')).map((name) => join(directory, name));
  const files = await Promise.all(paths.map(async (path) => ({ path, image: await readFile(path) })));
  clearOuterMasters(files.map(({ image }) => image));
  for (const { path, image } of files) await writeFile(path, image);
}
