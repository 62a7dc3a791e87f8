import type { Duplex } from 'node:stream';
import { startControlled, SESSION } from './process.js';

/** What a file server shows as its root directory; nothing leads out of it. */
export type ServedTree = {
  /** On the host; its user ids are taken as they are. */
  readonly path: string;
  /**
   * `read-only`: nothing can be changed. `no-set-id`: modes never get their set-user-id and set-group-id bits, for trees that
   * users of the host may pass through, where such a file would be root's.
   */
  readonly restriction?: 'read-only' | 'no-set-id';
  /** The tree of a running container instead, as this process of it sees it. */
  readonly seenBy?: { readonly pid: number; readonly startTicks: string } | undefined;
  /** With `seenBy`: the container's cgroups that pay for what is written. */
  readonly groups?: readonly string[];
  /** With `seenBy`: the container's run directory, which has the record of its confinement. */
  readonly runDir?: string;
  /** The name of a connection of `lendInput`, from which the server then reads its requests. */
  readonly input?: string | undefined;
};

export interface FileServer {
  /** Speaks SFTP version 3. Its end ends the server. */
  readonly stream: Duplex;
  /** Resolves when the server is gone. Rejects when that cannot be told: ending it twice does no harm. */
  readonly ended: Promise<void>;
  kill(signal: NodeJS.Signals): void;
}

/** @param sidecar Path of the native helper. */
export async function startFileServer(sidecar: string, tree: ServedTree): Promise<FileServer> {
  const { pid = 0, startTicks = '0' } = tree.seenBy ?? {};
  const { restriction, groups = [] } = tree;
  const options = restriction !== undefined ? [restriction] : groups.length > 0 ? ['cgroups', ...groups] : [];
  const env: Record<string, string> = tree.runDir === undefined ? {} : { INCUS_RUN_DIR: tree.runDir };
  if (tree.input !== undefined) env['INCUS_CLIENT_SOCKET'] = tree.input;
  const server = await startControlled([sidecar, 'files', String(pid), startTicks, tree.path, ...options], { ...SESSION, env });
  server.stdin.end();
  server.stdout.resume();
  let complaint = '';
  server.stderr.on('data', (chunk: Buffer) => (complaint = (complaint + chunk.toString('utf8')).slice(-1000)));
  const ended = server.exited.then((code) => {
    // Whoever waits for an answer learns why none comes.
    if (code === 1 && complaint !== '') server.control.destroy(new Error(`File server: ${complaint.trim()}`));
  });
  return { stream: server.control, ended, kill: (signal) => server.kill(signal) };
}
