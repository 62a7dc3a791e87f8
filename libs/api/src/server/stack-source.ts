/** `GET /1.0/x-stacks/NAME/revisions/NUMBER`: the files that a stack was applied from. See `docs/instances/stacks.md`. */
import { byteLength } from '../values/value-checks.js';

export const STACK_SOURCES_EXTENSION = 'x_stack_sources';
/** Of a source as JSON. */
export const STACK_SOURCE_BYTES_MAX = 1024 * 1024;

export const isStorable = (source: StackSource): boolean => byteLength(JSON.stringify(source)) <= STACK_SOURCE_BYTES_MAX;

export interface StackRevision {
  readonly revision: number;
  readonly created_at: string;
  readonly author: string;
  /** The revision that a rollback has returned to. Otherwise 0. */
  readonly restores: number;
  /** False if the client sent no files. */
  readonly has_source: boolean;
}

export interface StackComposeFile {
  readonly name: string;
  readonly text: string;
}

export const STACK_FILE_KINDS = ['file', 'directory', 'block', 'character', 'other'] as const;

/** A path that the Compose files name. */
export interface StackFile {
  readonly path: string;
  readonly kind: (typeof STACK_FILE_KINDS)[number];
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  /** Base64. Null if the client did not read it. */
  readonly content: string | null;
}

/** A writable host path of a job or an inactive service. */
export interface JobPath {
  readonly service: string;
  readonly source: string;
  /** As `source.backup` of a disk. */
  readonly backup: string;
}

/** All that a client needs to translate the files again. The server reads only `job_paths`. */
export interface StackSource {
  /** Later ones override earlier ones. */
  readonly compose: readonly StackComposeFile[];
  readonly files: readonly StackFile[];
  /** Where relative paths begin, and what `~` stands for. */
  readonly directory: string;
  readonly home: string;
  /** The client ran on the server, so the paths of mounts are the server's. */
  readonly on_server: boolean;
  /** The variables of the client's environment that the files use. */
  readonly variables: Readonly<Record<string, string>>;
  readonly profiles: readonly string[];
  /** Used instead of `.env`. */
  readonly environment_files: readonly string[];
  /** The backups of the stack cover them. */
  readonly job_paths?: readonly JobPath[] | undefined;
}
