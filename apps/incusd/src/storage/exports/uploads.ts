import { mkdir, rm } from 'node:fs/promises';
import type { Readable } from 'node:stream';
import { Inject, Injectable } from '@nestjs/common';
import { Fault, faultFrom, messageOf } from '@incus/base/fault.js';
import { saveSparse } from '@incus/drivers/image/archive/sparse-file.js';
import type { Caller } from '../../access/caller.js';
import type { Operation, OperationSpec } from '../../operations/operation.js';
import { OperationsService } from '../../operations/operations.service.js';
import { ExportFiles } from './export-files.js';
import type { DiskRoom } from '@incus/drivers/image/archive/disk-room.js';
import { DiskClaims } from '../core/disk-claims.js';

/** The operation that uses an upload, decided once the upload is complete. */
export interface UploadWork extends Pick<OperationSpec, 'description' | 'project' | 'resources' | 'cancellable'> {
  /** What an error of the work begins with. */
  readonly failure: string;
  readonly run: (signal: AbortSignal, operation: Operation, room: DiskRoom) => Promise<void>;
  /** Called at the end, after success and failure. */
  readonly over?: () => void;
}

/** Receives backups and disks as files, and begins the operations that unpack them. */
@Injectable()
export class Uploads {
  constructor(
    @Inject(ExportFiles) private readonly files: ExportFiles,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(DiskClaims) private readonly claims: DiskClaims,
  ) {}

  /**
   * Receives the whole body and lets `plan` look at it; what it returns is the operation's work. The file goes when that has
   * ended, or at once when the upload breaks off or is refused. Until then it counts against the project's `limits.disk`.
   */
  async receive(caller: Caller, body: Readable, plan: (file: string, bytes: number) => Promise<UploadWork>): Promise<Operation> {
    const file = this.files.working();
    const claim = this.claims.open(caller.project);
    const discard = (): Promise<void> => rm(file, { force: true }).finally(() => claim.release());
    const chunks = body.iterator({ destroyOnReturn: false }) as AsyncIterableIterator<Buffer>;
    try {
      const save = (): Promise<number> => saveSparse(file, chunks, (bytes) => claim.take(bytes));
      const { failure, run, over, ...shown } = await this.files.use(async () => plan(file, await save()));
      return this.operations.begin(caller, {
        ...shown,
        run: async (operation, signal) => {
          try {
            await this.files.use(() => run(signal, operation, claim));
          } catch (error) {
            throw faultFrom(failure, error);
          } finally {
            over?.();
            await discard();
          }
        },
      });
    } catch (error) {
      // The client reads the response only after it has sent the whole body.
      await chunks.return?.();
      body.resume();
      await discard();
      throw noRoom(error);
    }
  }

  /** As {@link receive}, for a request that only looks at the file. */
  async inspect<T>(caller: Caller, body: Readable, look: (file: string) => Promise<T>): Promise<T> {
    const file = this.files.working();
    const chunks = body.iterator({ destroyOnReturn: false }) as AsyncIterableIterator<Buffer>;
    try {
      return await this.claims.during(caller.project, (claim) =>
        this.files.use(() => saveSparse(file, chunks, (bytes) => claim.take(bytes)).then(() => look(file))),
      );
    } catch (error) {
      await chunks.return?.();
      body.resume();
      throw noRoom(error);
    } finally {
      await rm(file, { force: true });
    }
  }

  /** Runs a part of the work on an upload with an empty directory, which is removed afterwards or by the next start. */
  async inScratch<T>(work: (folder: string) => Promise<T>): Promise<T> {
    const folder = this.files.working();
    await mkdir(folder, { mode: 0o700 });
    try {
      return await work(folder);
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  }
}

/** For a full disk, adds the size of the upload to the error. */
function noRoom(error: unknown): unknown {
  if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') return error;
  return new Fault('internal', `Failed to receive the upload: no room left for backups (${messageOf(error)})`, {}, { cause: error });
}
