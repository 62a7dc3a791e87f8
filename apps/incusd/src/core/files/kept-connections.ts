import type { SftpClient } from '@incus/client/sftp-client.js';
import { clock } from '../clock.js';

const KEPT_MS = 5_000;
/** Each is a process: whoever visits a thousand instances leaves none behind. */
const KEPT_MAX = 32;

/** Where a tree's last connection waits for the next request. */
export interface KeptConnection {
  take(): SftpClient | undefined;
  give(client: SftpClient): void;
}

/** Connections to file servers that are used again within some seconds: to start a server takes longer than to move a small file. */
export class KeptConnections {
  private readonly kept = new Map<number, { readonly client: SftpClient; readonly timer: NodeJS.Timeout }>();

  of(id: number): KeptConnection {
    return { take: () => this.take(id), give: (client) => this.give(id, client) };
  }

  /** Call when what the server shows may go away. */
  close(id: number): void {
    this.take(id)?.close();
  }

  private take(id: number): SftpClient | undefined {
    const found = this.kept.get(id);
    if (found === undefined) return undefined;
    clearTimeout(found.timer);
    this.kept.delete(id);
    return found.client;
  }

  private give(id: number, client: SftpClient): void {
    if (this.kept.has(id) || this.kept.size >= KEPT_MAX) return client.close();
    this.kept.set(id, { client, timer: clock.after(KEPT_MS, () => this.close(id)) });
  }
}
