import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../harness/root.js';
import type { Result } from './row.js';

/** The outcomes of the rows under stock Incus. */
export interface Recording {
  readonly daemon: string;
  readonly host: string;
  readonly outcomes: Readonly<Record<string, Result['outcome']>>;
}

export const RECORDING_PATH = join(ROOT, 'test/confinement/recorded.json');

export const readRecording = (): Recording => JSON.parse(readFileSync(RECORDING_PATH, 'utf8')) as Recording;
