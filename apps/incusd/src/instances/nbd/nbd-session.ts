import type { Duplex } from 'node:stream';
import { type Fault, invalid } from '@incus/base/fault.js';
import type { NbdServer } from '@incus/drivers/instance/capabilities/nbd.js';
import type { NbdLock } from '../../core/changes/nbd-lock.js';

export const noSession = (): Fault => invalid('No NBD session is currently active');

/** An NBD server and the lock on its disks. Both last until the last connection closes. */
export class NbdSession {
  private readonly connections = new Set<Duplex>();
  /** Includes those that are still connecting. */
  private clients = 0;

  /** @param server If it fails to start, {@link connect} throws its error. @param onFailure Gets errors that no client can receive. */
  constructor(
    private readonly lock: NbdLock,
    private readonly server: Promise<NbdServer>,
    private readonly onFailure: (error: unknown) => void,
  ) {}

  async connect(): Promise<Duplex> {
    if (this.lock.isEnding) throw noSession();
    this.clients++;
    try {
      const connection = await (await this.server).connect();
      this.connections.add(connection);
      connection.on('error', () => connection.destroy());
      return connection.once('close', () => {
        this.connections.delete(connection);
        this.leave();
      });
    } catch (error) {
      this.leave();
      throw error;
    }
  }

  /** Disconnects all clients. Resolves when the disks are free. */
  end(): Promise<void> {
    if (!this.lock.isEnding) {
      this.lock.isEnding = true;
      for (const connection of this.connections) connection.destroy();
      void this.close();
    }
    return this.lock.released;
  }

  private leave(): void {
    if (--this.clients === 0) void this.end();
  }

  private async close(): Promise<void> {
    const [started] = await Promise.allSettled([this.server]);
    if (started.status === 'fulfilled') await started.value.close().catch(this.onFailure);
    this.lock.release();
  }
}
