import { createReadStream, createWriteStream } from 'node:fs';
import { rm } from 'node:fs/promises';
import type { Readable, Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type { Operation } from '@incus/api/server/operation.js';
import { messageOf } from '@incus/base/fault.js';
import type { IncusClient } from '../incus-client.js';
import { path } from '../incus-client.js';
import { RunningOperation } from '../running-operation.js';
import { Task, type TaskOptions } from '../task.js';

export interface BackupOptions extends TaskOptions {
  readonly withoutSnapshots?: boolean | undefined;
  /** gzip, zstd, none, or another program the server has. The server's setting when absent. */
  readonly compression?: string | undefined;
  /** In the pool's own format: smaller and faster, but only a pool of the same kind can take it back. */
  readonly optimized?: boolean | undefined;
}

/** A backup that nobody fetched goes away by itself. */
const EXPIRY_MS = 24 * 60 * 60 * 1000;

/** Instances as files, for `incus import` or restore(). */
export class InstanceBackups {
  constructor(private readonly client: IncusClient) {}

  /**
   * Writes an instance into a file or a stream. Nothing stays on the server.
   *
   * @param target A path, or a stream, which is ended. A file that could not be finished is removed.
   */
  async save(instance: string, target: string | Writable, options: BackupOptions = {}): Promise<void> {
    const { signal } = options;
    const url = path`/1.0/instances/${instance}/backups`;
    const request = {
      name: '',
      expires_at: new Date(Date.now() + EXPIRY_MS).toISOString(),
      instance_only: options.withoutSnapshots ?? false,
      optimized_storage: options.optimized ?? false,
      compression_algorithm: options.compression ?? '',
    };
    const name = await new Task(this.client, () => this.client.operation('POST', url, request, { signal }), backupName, options);
    const backupUrl = `${url}/${path`${name}`}`;
    try {
      const content = await this.client.stream('GET', `${backupUrl}/export`, { signal });
      await pipeline(content, typeof target === 'string' ? createWriteStream(target, { mode: 0o600 }) : target, { signal });
    } catch (error) {
      if (typeof target === 'string') await rm(target, { force: true });
      throw error;
    } finally {
      const removed = this.client.operation('DELETE', backupUrl).then((operation) => operation.wait());
      await removed.catch((error: unknown) =>
        this.client.options.onWarning?.(`Backup "${name}" stays on the server until it expires: ${messageOf(error)}`),
      );
    }
  }

  /** Makes an instance from a backup. @returns its name */
  restore(
    source: string | Readable,
    options: TaskOptions & { readonly name?: string | undefined; readonly pool?: string | undefined } = {},
  ): Task<string> {
    const headers: Record<string, string> = { 'content-type': 'application/octet-stream' };
    if (options.name !== undefined) headers['X-Incus-name'] = options.name;
    if (options.pool !== undefined) headers['X-Incus-pool'] = options.pool;
    const send = async (): Promise<RunningOperation> => {
      const content = typeof source === 'string' ? createReadStream(source) : source;
      const { envelope } = await this.client.post<Operation>('/1.0/instances', content, { headers, signal: options.signal });
      return new RunningOperation(this.client, envelope.metadata);
    };
    return new Task(this.client, send, (done) => lastName(done, 'instances'), options);
  }
}

const backupName = (done: Operation): string => lastName(done, 'backups');

/** The name of what an operation made: the last part of its URL. */
function lastName({ resources }: Operation, kind: string): string {
  const [url] = resources?.[kind] ?? [];
  const name = url?.split('?')[0]!.split('/').at(-1);
  if (name === undefined) throw new Error(`The server did not return the name of the created object (${kind})`);
  return decodeURIComponent(name);
}
