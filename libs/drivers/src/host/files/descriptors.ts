import { close, open, read, writeFile } from 'node:fs';
import { promisify } from 'node:util';

/** Plain descriptors, to hand to other programs. These calls run in the thread pool, because a file in a pool may wait for the network. */

export const openDescriptor = promisify(open);
export const readDescriptor = promisify(read);
export const writeDescriptor = promisify(writeFile);
export const closeDescriptor = promisify(close);
