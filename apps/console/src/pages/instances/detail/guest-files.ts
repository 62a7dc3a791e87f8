import type { Instance } from '@incus/api/instances/instance.js';
import { client } from '../../../api/client.js';
import { instanceUrl } from '../power.js';
import { readStart, type ReadText } from './read-text.js';

export interface FileFacts {
  /** `file`, `directory` or `symlink`. */
  readonly type: string;
  readonly mode: string;
  readonly uid: string;
  readonly gid: string;
  readonly size: number | undefined;
  /** RFC 3339. */
  readonly modified: string;
}

export type Opened = FileFacts & { readonly names?: readonly string[]; readonly content?: ReadText };

export const fileUrl = (instance: Instance, path: string): string => instanceUrl(instance, '/files', { path });

export const joined = (directory: string, name: string): string => `${directory === '/' ? '' : directory}/${name}`;
export const parentOf = (path: string): string => path.slice(0, path.lastIndexOf('/')) || '/';
export const baseOf = (path: string): string => path.slice(path.lastIndexOf('/') + 1);

function factsIn(headers: Headers): FileFacts {
  const of = (name: string): string => headers.get(`x-incus-${name}`) ?? '';
  const size = of('type') === 'file' ? Number(headers.get('content-length')) : undefined;
  return {
    type: of('type'),
    mode: of('mode'),
    uid: of('uid'),
    gid: of('gid'),
    size,
    modified: of('modified').replace(/ (\S+) .*/, 'T$1Z'),
  };
}

/** A directory has dozens of rows on the screen, and the page needs some of the browser's six connections. */
const LANES = Array.from({ length: 3 }, (): Promise<unknown> => Promise.resolve());
let turn = 0;

export function factsOf(instance: Instance, path: string, signal?: AbortSignal): Promise<FileFacts> {
  const lane = turn++ % LANES.length;
  const ask = async (): Promise<FileFacts> => factsIn((await client.send('HEAD', fileUrl(instance, path), { signal })).headers);
  const facts = LANES[lane]!.then(ask, ask);
  LANES[lane] = facts;
  return facts;
}

export async function openPath(instance: Instance, path: string, signal?: AbortSignal): Promise<Opened> {
  const response = await client.send('GET', fileUrl(instance, path), { signal, headers: { 'cache-control': 'no-cache' } });
  const facts = factsIn(response.headers);
  if (facts.type !== 'directory') return { ...facts, content: await readStart(response) };
  return { ...facts, names: ((await response.json()) as { metadata: string[] | null }).metadata ?? [] };
}
