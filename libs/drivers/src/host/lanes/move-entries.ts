import * as fs from 'node:fs/promises';
import { isMissing, opendir } from './files.js';
import type { Lane } from './lane.js';
import { lanes } from './lanes.js';

/** Moves the entries of one directory into another, except those whose name is taken there. Names need not be UTF-8. */
export async function moveEntries(from: string, to: string): Promise<void> {
  const lane = await lanes.of(to);
  const names: Buffer[] = [];
  for await (const { name } of await opendir(from, { encoding: 'latin1' })) names.push(Buffer.from(name, 'latin1'));
  for (const name of names) {
    const pathIn = (parent: string): Buffer => Buffer.concat([Buffer.from(`${parent}/`), name]);
    const [source, target] = [pathIn(from), pathIn(to)];
    if (await isTaken(target, lane)) continue;
    await (lane?.run([{ kind: 'rename', path: source, data: target }]) ?? fs.rename(source, target));
  }
}

async function isTaken(path: Buffer, lane: Lane | undefined): Promise<boolean> {
  try {
    await (lane?.run([{ kind: 'lstat', path }]) ?? fs.lstat(path));
    return true;
  } catch (error) {
    if (isMissing(error)) return false;
    throw error;
  }
}
