/** `oci.files`: small files that are mounted read-only into an application container. */
import { quote } from '../values/go-text.js';

export interface OciFile {
  readonly path: string;
  /** Base64. */
  readonly content: string;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
}

const BYTES_MAX = 512 * 1024;
const FILES_MAX = 256;
const FIELDS = ['path', 'content', 'mode', 'uid', 'gid'];

/** @returns The files, or what is wrong with the text. No message quotes a content. */
export function parseOciFiles(text: string): readonly OciFile[] | string {
  const list = jsonOf(text || '[]');
  if (!Array.isArray(list)) return 'Must be a JSON list of objects with "path" and "content"';
  if (list.length > FILES_MAX) return `At most ${FILES_MAX} files are allowed. Put them into a volume`;
  const files: OciFile[] = [];
  for (const item of list) {
    const file = fileOf(item);
    if (typeof file === 'string') return file;
    const other = files.find(({ path }) => `${path}/`.startsWith(`${file.path}/`) || file.path.startsWith(`${path}/`));
    if (other !== undefined) return `The paths ${quote(other.path)} and ${quote(file.path)} overlap`;
    files.push(file);
  }
  const bytes = files.reduce((sum, { content }) => sum + Math.floor((content.replaceAll('=', '').length * 3) / 4), 0);
  return bytes > BYTES_MAX ? 'The files have more than 512 KiB in all. Put them into a volume' : files;
}

export function ociFilesError(text: string): string | undefined {
  const files = parseOciFiles(text);
  return typeof files === 'string' ? files : undefined;
}

function jsonOf(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

const isUpTo = (value: unknown, most: number): value is number =>
  typeof value === 'number' && Number.isInteger(value) && value >= 0 && value <= most;

function fileOf(item: unknown): OciFile | string {
  if (typeof item !== 'object' || item === null) return 'Each file must be an object with "path" and "content"';
  const { path, content, mode: written = 0o444, uid = 0, gid = 0 } = item as Record<string, unknown>;
  if (typeof path !== 'string' || !/^(\/[^/\p{Cc}]+)+$/u.test(path) || /\/\.\.?(\/|$)/.test(path))
    return 'Each file needs an absolute "path" without "." and ".."';
  const unknown = Object.keys(item).find((field) => !FIELDS.includes(field));
  if (unknown !== undefined) return `File ${quote(path)} has the unknown field ${quote(unknown)}`;
  if (typeof content !== 'string' || content.length % 4 !== 0 || !/^[A-Za-z0-9+/]*={0,2}$/.test(content))
    return `The "content" of file ${quote(path)} must be Base64`;
  const mode = typeof written === 'string' && /^[0-7]{1,4}$/.test(written) ? Number.parseInt(written, 8) : written;
  if (!isUpTo(mode, 0o777)) return `The "mode" of file ${quote(path)} must be a number up to 511, or octal text up to "0777"`;
  if (!isUpTo(uid, 2 ** 32 - 2) || !isUpTo(gid, 2 ** 32 - 2)) return `The "uid" and "gid" of file ${quote(path)} must be numeric IDs`;
  return { path, content, mode, uid, gid };
}
