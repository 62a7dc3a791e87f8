import type { Duplex } from 'node:stream';
import { isWithin } from '@incus/base/paths.js';
import { type FileServer, startFileServer } from '../../host/programs/file-server.js';
import type { PoolSpec, SnapshotRef, VolumeRef } from '../contract/specs.js';
import { sourcePath } from '../layout/volume-layout.js';

/**
 * File servers of volumes and snapshots. Each holds on to the tree it serves: without an end it would keep a pool from being
 * unmounted, and take files for a volume whose content has been replaced.
 */
export class VolumeFileServers {
  private readonly servers = new Map<FileServer, string>();

  /** @param sidecar Path of the native helper. */
  constructor(private readonly sidecar: string) {}

  async open(pool: PoolSpec, from: VolumeRef | SnapshotRef, path = sourcePath({ pool, from })): Promise<Duplex> {
    const server = await startFileServer(this.sidecar, { path, restriction: 'snapshot' in from ? 'read-only' : 'no-set-id' });
    this.servers.set(server, path);
    // A failure reaches the client through the stream.
    void Promise.allSettled([server.ended]).then(() => this.servers.delete(server));
    return server.stream;
  }

  /** Ends the servers of all trees at and below a path, and resolves when they are gone. */
  async end(path: string): Promise<void> {
    const ending = [...this.servers].filter(([, served]) => isWithin(served, path));
    for (const [server] of ending) server.kill('SIGKILL');
    await Promise.allSettled(ending.map(([server]) => server.ended));
  }
}
