import { readFileSync } from 'node:fs';
import { parseEnvironment } from '@incus/base/environment-text.js';
import { messageOf } from '@incus/base/fault.js';
import { decodeText } from '@incus/base/text-encoding.js';
import { systemErrorText } from '../output/system-error.js';

export const readEnvironmentFile = (file: string): [name: string, value: string][] =>
  parseEnvironment(decodeText(contentOf(file), file), file, { needsValues: false });

function contentOf(file: string): Buffer {
  try {
    return readFileSync(file);
  } catch (error) {
    throw new Error(`Can't read from environment file: ${systemErrorText(error) ?? `${file}: ${messageOf(error)}`}`, { cause: error });
  }
}
