import { createServer, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import type { StopTarget } from '../driver.js';
import { chmod, type FileHandle, open, rm } from '../../host/lanes/files.js';

/** Longest path a socket address holds, in bytes without the final NUL. */
const SOCKET_PATH_MAX = 107;

/** A hook writes one short line; more than this, in bytes, is not one of ours. */
const LINE_MAX = 1024;

/**
 * The socket on which `incus-sidecar hook` reports how a container ended. The path inside `runDir` is fixed: it is
 * written in configurations of running containers.
 */
export class HookSocket {
  private server: Server | undefined;
  private dir: FileHandle | undefined;

  constructor(
    private readonly runDir: string,
    private readonly stopping: (key: string, target: StopTarget) => void,
  ) {}

  async open(): Promise<void> {
    const path = join(this.runDir, 'lxc-hooks.socket');
    // Left by a daemon that was killed.
    await rm(path, { force: true });
    const server = createServer({ allowHalfOpen: true }, (socket) => this.accept(socket));
    const address = await this.address(path);
    await new Promise<void>((resolve, reject) => {
      server.once('error', reject);
      server.listen(address, resolve);
    });
    await chmod(path, 0o600);
    this.server = server;
  }

  async close(): Promise<void> {
    const { server, dir } = this;
    this.server = undefined;
    this.dir = undefined;
    await new Promise<void>((resolve) => (server === undefined ? resolve() : server.close(() => resolve())));
    await dir?.close();
  }

  private async address(path: string): Promise<string> {
    if (Buffer.byteLength(path) <= SOCKET_PATH_MAX) return path;
    this.dir = await open(this.runDir, 'r');
    return `${this.dir.path}/lxc-hooks.socket`;
  }

  private accept(socket: Socket): void {
    let line = '';
    socket.setEncoding('utf8');
    socket.on('error', () => socket.destroy());
    socket.on('data', (text: string) => {
      line += text;
      if (line.length > LINE_MAX) return void socket.destroy();
      const match = /^(stop|reboot) (\S+)\n$/.exec(line);
      if (match === null) return;
      this.stopping(match[2] ?? '', match[1] as StopTarget);
      socket.end('ok\n');
    });
    socket.on('end', () => socket.end());
  }
}
