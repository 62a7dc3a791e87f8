import type { Duplex, Readable, Writable } from 'node:stream';
import type { WebSocket } from 'ws';

export interface ExecRequest {
  readonly command: readonly string[];
  /** The whole environment of the command. Containers add `container=lxc` unless it is set. */
  readonly environment: Readonly<Record<string, string>>;
  readonly user: number;
  readonly group: number;
  /** Supplementary groups. Only containers have them. */
  readonly groups?: readonly number[];
  readonly cwd: string;
  /** Without it, a container runs the command in `/` if `cwd` is missing, as LXC does. */
  readonly requiresCwd?: boolean;
  /** With a terminal: its size. Without: three separate streams. */
  readonly terminal: { readonly width: number; readonly height: number } | undefined;
  /**
   * Files that a command without a terminal, and the processes that it leaves running, append their output to. The command then has no
   * stdin, and the session's streams stay empty. Default: the session's streams. `room` comes from `makeRoom`, and is missing
   * only for /dev/null and with `detachedIn`. That comes from `DetachedCommands`: the session then ends as soon as the command runs.
   */
  readonly output?: { readonly stdout: string; readonly stderr: string; readonly room?: string; readonly detachedIn?: string };
  /**
   * The websocket for the stdout of a command without a terminal. The driver may write binary frames to it directly. The caller still
   * sends it whatever the session's `stdout` delivers, and the end.
   */
  readonly stdoutSocket?: WebSocket | undefined;
}

/** A command running inside an instance. Its streams deliver all its output and end when it exits, even if its children keep them open. */
export interface ExecSession {
  /** Terminal input, or stdin. Ending it closes the command's stdin. */
  readonly stdin: Writable;
  /** Terminal output, or stdout. */
  readonly stdout: Readable;
  /** Undefined with a terminal. */
  readonly stderr: Readable | undefined;
  /** Exit status of the command: 126 not executable, 127 not found, 128+N killed by signal N. */
  readonly exited: Promise<number>;
  resize(width: number, height: number): void;
  signal(number: number): void;
  /** Kills the command if it still runs, in a container with its process group, and closes the connections to the guest. */
  abort(): void;
}

export interface ConsoleSession {
  readonly stream: Duplex;
  readonly closed: Promise<void>;
  resize(width: number, height: number): void;
  close(): void;
}
