import { once } from 'node:events';
import { createServer, type ListenOptions } from 'node:net';
import { libc } from '../libc.js';
import { type Confinement, NOBODY, USERS } from '../programs/confinement.js';
import { type RunningProcess, runOk, sandbox, SESSION, start, TRANSFER } from '../programs/process.js';
import { closeSync, existsSync } from '../lanes/blocking.js';
import { inspectProcess, type ProcessIdentity } from './detached.js';

/** A listening socket on which this process accepts nothing. Clients wait until a {@link ConfinedServer} gets it. */
export async function listenFor(options: ListenOptions): Promise<number> {
  const server = createServer((socket) => socket.destroy());
  await once(server.listen(options), 'listening');
  try {
    const listener = libc().duplicate((server as unknown as { readonly _handle: { readonly fd: number } })._handle.fd);
    if (listener < 0) throw new Error('too many open files');
    return listener;
  } finally {
    server.close();
  }
}

/** A directory of the host that the server can use. */
export interface LentDirectory {
  /** As the server sees it. */
  readonly path: string;
  /** Gives the server the files that root has put there since. */
  own(): Promise<void>;
  /** Afterwards the server no longer keeps its file system busy. */
  takeBack(): Promise<void>;
}

/** A server in a sandbox that has its listening socket as descriptor 3. The program starts when the first client connects. */
export class ConfinedServer {
  private lentCount = 0;

  private constructor(
    readonly process: RunningProcess,
    private readonly user: Confinement['user'],
    /** Undefined without a sandbox. */
    private readonly confined: ProcessIdentity | undefined,
  ) {}

  /** @param argv With an absolute path. @param listener From {@link listenFor}. It is closed here. */
  static async start(
    argv: readonly [string, ...string[]],
    listener: number,
    options: { readonly confinement: Confinement; readonly env: Readonly<Record<string, string>> },
  ): Promise<ConfinedServer> {
    try {
      const isConfined = (await sandbox.lack()) === undefined;
      const confinement = { ...options.confinement, reads: [argv[0], ...(options.confinement.reads ?? [])] };
      const command = existsSync(sandbox.sidecar) ? ([sandbox.sidecar, 'activate', ...argv] as const) : argv;
      const child = await start(command, { ...SESSION, ...options, confinement, cwd: '/', descriptor: listener });
      const identity = { pid: child.pid, startTicks: inspectProcess(child.pid)?.startTicks ?? '0' };
      return new ConfinedServer(child, confinement.user, isConfined ? identity : undefined);
    } finally {
      closeSync(listener);
    }
  }

  /** The directory and its files get the server's user as their owner. */
  async lend(directory: string): Promise<LentDirectory> {
    const { confined } = this;
    const path = confined === undefined ? directory : `/lent-${++this.lentCount}`;
    const order = async (...words: readonly string[]): Promise<void> => {
      if (confined !== undefined)
        await runOk([sandbox.sidecar, 'lend', String(confined.pid), confined.startTicks, path, ...words], TRANSFER);
    };
    const owner = [String(USERS[this.user]), String(NOBODY)];
    await order('mount', ...owner, directory);
    return { path, own: () => order('own', ...owner), takeBack: () => order('unmount') };
  }
}
