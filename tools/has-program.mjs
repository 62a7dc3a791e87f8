import { existsSync } from 'node:fs';
import { delimiter, resolve } from 'node:path';

/** @param {string} program A name in PATH, or a path. */
export const hasProgram = (program) => (process.env.PATH ?? '').split(delimiter).some((path) => existsSync(resolve(path, program)));
