import type { Duplex } from 'node:stream';
import type { Caller } from '../access/caller.js';
import type { KeptConnection } from './kept-connections.js';

export type FileDeed = 'retrieved' | 'pushed' | 'deleted';

/** A tree of files that clients may reach into: an instance's, or a custom volume's. */
export interface FileTree {
  /** A new connection to a server that speaks SFTP version 3 and lets nobody out of the tree. */
  connect(): Promise<Duplex>;
  /** As `connect`, to a server that reads its requests from a connection of `lendInput`. */
  readonly connectFor?: ((input: string) => Promise<Duplex>) | undefined;
  /** Takes the connection of an earlier request, and gives it to a later one. */
  readonly kept?: KeptConnection;
  /** Of a snapshot: whoever asks for a change is told so. */
  readonly isReadOnly?: boolean;
  /** An instance that ends at this moment takes its file server along: its files are there all the same, from another one. */
  readonly mayLoseServer?: boolean;
  /** @throws Fault if the tree does not have the files that its guest sees at this path */
  requireServed?(path: string): void;
  /** Says in the event stream what was done to a path. */
  announce(deed: FileDeed, path: string): void;
}

/** Where the trees of one kind are found. */
export interface FileTrees {
  /**
   * @param names The parameters of the path in the API.
   * @throws Fault
   */
  find(caller: Caller, names: Readonly<Record<string, string>>): Promise<FileTree>;
}
