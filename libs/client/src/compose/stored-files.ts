import type { StackFile, StackSource } from '@incus/api/server/stack-source.js';
import { isTimeZonePath } from '@incus/api/server/stack-data.js';
import type { ComposeFiles, FileFacts } from './load/files.js';
import { base64Of } from './translate/sent-files.js';

/** For files that have no place on a disk, such as those in a browser. */
export const EMPTY_SOURCE: StackSource = {
  compose: [],
  files: [],
  directory: '.',
  home: '~',
  on_server: false,
  variables: {},
  profiles: [],
  environment_files: [],
};

export const bytesOf = ({ content }: StackFile): Uint8Array => Uint8Array.from(atob(content ?? ''), (character) => character.charCodeAt(0));

/** Adds a file, or replaces its content. */
export function withFile(source: StackSource, path: string, bytes: Uint8Array): StackSource {
  const former = source.files.find((file) => file.path === path);
  const file: StackFile = { path, mode: 0o644, uid: 0, gid: 0, ...former, kind: 'file', content: base64Of(bytes) };
  return { ...source, files: [...source.files.filter((other) => other !== former), file] };
}

/** The path as a Compose file would name it. */
export const relativePath = ({ directory }: StackSource, path: string): string =>
  path.startsWith(`${directory}/`) ? `.${path.slice(directory.length)}` : path;

/** Reads only stored files and variables, so that a tenant's Compose file cannot read an administrator's local files. */
export class StoredFiles implements ComposeFiles {
  readonly environment: StackSource['variables'];
  readonly warnings = new Set<string>();
  /** The paths that the Compose file names, and that the source lacks. */
  readonly missing = new Set<string>();

  constructor(readonly source: StackSource) {
    this.environment = source.variables;
  }

  resolve(directory: string, given: string): string {
    const parts: string[] = [];
    const path = given.replace(/^~(?=\/|$)/, () => this.source.home);
    const whole = /^[/~]/.test(path) ? path : `${directory}/${path}`;
    for (const part of whole.split('/').filter((one) => one !== '' && one !== '.'))
      if (part === '..' && (parts.at(-1) ?? '..') !== '..') parts.pop();
      else if (part !== '..' || !whole.startsWith('/')) parts.push(part);
    if (whole.startsWith('/')) return `/${parts.join('/')}`;
    return (whole.startsWith('~') ? parts : ['.', ...parts]).join('/');
  }

  stat(path: string): FileFacts | undefined {
    const file = this.find(path);
    if (file === undefined && !path.endsWith('/.env') && !isTimeZonePath(path)) this.missing.add(path);
    return file && { ...file, size: bytesOf(file).length };
  }

  read(path: string): Uint8Array {
    const file = this.find(path);
    if (file !== undefined && file.content !== null) return bytesOf(file);
    this.missing.add(path);
    throw new Error(`${path} does not exist`);
  }

  list(directory: string): string[] {
    const below = this.source.files.flatMap(({ path }) => (path.startsWith(`${directory}/`) ? [path.slice(directory.length + 1)] : []));
    return below.filter((name) => !name.includes('/')).sort();
  }

  warn(text: string): void {
    this.warnings.add(text);
  }

  private find(path: string): StackFile | undefined {
    const resolved = this.resolve('.', path);
    return this.source.files.find((file) => file.path === resolved);
  }
}
