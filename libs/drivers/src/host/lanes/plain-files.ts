/**
 * The usual case of a file in a hostile tree, in one call: a regular file, with no link on the way from `root` to it.
 * In every other case nothing happens, and the caller walks the path with `ConfinedTree`.
 */
import type { Answer, Call } from './calls.js';
import { lanes } from './lanes.js';

async function askBelow(root: string, path: string, { numbers = [], ...call }: Call): Promise<Answer | undefined> {
  const lane = await lanes.of(root, 'entry');
  const answer = await lane?.run([
    { ...call, path: `${root}/${path.replace(/^\/+/, '')}`, numbers: [Buffer.byteLength(root), ...numbers] },
  ]);
  return answer?.value === 1 ? answer : undefined;
}

export const readPlainFile = async (root: string, path: string, bytesMax: number): Promise<Buffer | undefined> =>
  (await askBelow(root, path, { kind: 'readPlain', numbers: [bytesMax] }))?.output;

/** The file keeps its owner and mode. @returns Whether it was written */
export const overwritePlainFile = async (root: string, path: string, data: string): Promise<boolean> =>
  (await askBelow(root, path, { kind: 'overwritePlain', data })) !== undefined;
