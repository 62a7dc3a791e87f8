import { decodeText } from '@incus/base/text-encoding.js';

export interface FileFacts {
  readonly kind: 'file' | 'directory' | 'block' | 'character' | 'other';
  readonly size: number;
  /** The permission bits. */
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
}

/** A larger directory is not copied at each backup and update, unless the user chooses that. */
export const COPY_LIMIT = { bytes: 10 * 2 ** 30, files: 100_000, text: '10 GiB or 100,000 files' } as const;

/** `special`: a socket, a pipe or a device. `unknown`: the user may not read all of it. A path that does not exist is `small`. */
export type Extent = 'small' | 'large' | 'special' | 'unknown';

/** Of a path that has no files, or does not exist. */
export const EMPTY_DIGEST = 'empty';

/** Looks at all that is below a path, up to {@link COPY_LIMIT}. */
export interface ComposeTrees {
  extentOf(path: string): Extent;
  digestOf(path: string): string;
}

/** The client's files and environment. Loading and translating reach them only through this. */
export interface ComposeFiles {
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Stored files have no directories. */
  readonly trees?: ComposeTrees | undefined;
  /** An absolute path. `~` is the user's home directory. */
  resolve(directory: string, path: string): string;
  /** Follows links. Undefined if the path does not exist. */
  stat(path: string): FileFacts | undefined;
  read(path: string): Uint8Array;
  list(directory: string): string[];
  warn(text: string): void;
}

export const readText = (files: ComposeFiles, path: string): string => decodeText(files.read(path), path);
