/** What the copies of a tree into an instance and out of it share. */
import type { FileAttributes } from '../sftp-packets.js';

/** Files that are copied at once: a remote server answers each request after a round trip. */
const PARALLEL_FILES = 16;

export interface SentEntry {
  /** That of a file, or the target of a link. */
  readonly stamp: string;
  /** The SHA-256 of a file so new that a job could change it without a change of its stamp. */
  readonly digest?: string | undefined;
}

/** What a copy knows of the instance, by paths in it. */
export interface KnownEntries {
  readonly sent: Map<string, SentEntry>;
  /** Each hides what a directory around it has there, so the copy of that directory leaves it out. */
  readonly mounts: ReadonlySet<string>;
}

export const stampOf = ({ size, modified, mode = 0 }: FileAttributes): string => `\0${size} ${modified} ${permissionsOf(mode)}`;

/** Without set-user-ID and the like: the owner changes. */
export const permissionsOf = (mode: number): number => mode & 0o777;

/** Rejects only when no work is running any more. */
export async function inParallel<T>(items: readonly T[], work: (item: T) => Promise<void>): Promise<void> {
  const waiting = items.toReversed();
  const failures: unknown[] = [];
  const worker = async (): Promise<void> => {
    while (waiting.length > 0 && failures.length === 0) await work(waiting.pop()!).catch((error: unknown) => failures.push(error));
  };
  await Promise.all(Array.from({ length: Math.min(PARALLEL_FILES, items.length) }, worker));
  if (failures.length > 0) throw failures[0];
}
