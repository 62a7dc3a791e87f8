import { decodeText } from '@incus/base/text-encoding.js';

export interface FileFacts {
  readonly kind: 'file' | 'directory' | 'block' | 'character' | 'other';
  readonly size: number;
  /** The permission bits. */
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
}

/** The client's files and environment. Loading and translating reach them only through this. */
export interface ComposeFiles {
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** An absolute path. `~` is the user's home directory. */
  resolve(directory: string, path: string): string;
  /** Follows links. Undefined if the path does not exist. */
  stat(path: string): FileFacts | undefined;
  read(path: string): Uint8Array;
  list(directory: string): string[];
  warn(text: string): void;
}

export const readText = (files: ComposeFiles, path: string): string => decodeText(files.read(path), path);
