import type { Readable } from 'node:stream';
import { Inject, Injectable } from '@nestjs/common';
import { Fault, faultFrom, messageOf } from '@incus/base/fault.js';
import type { Caller } from '../../core/access/caller.js';
import type { Operation, OperationSpec } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { ExportFiles } from './export-files.js';
import type { DiskRoom } from '@incus/drivers/image/archive/disk-room.js';
import { mkdir, rm } from '@incus/drivers/host/lanes/files.js';
import { DiskClaims } from '../core/disk-claims.js';
import { Upload } from './upload.js';

/** The operation that uses an upload, decided when enough of it has arrived. */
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
  receive(caller: Caller, body: Readable, plan: (file: string, bytes: number) => Promise<UploadWork>): Promise<Operation> {
    return this.stream(caller, body, undefined, async (upload) => {
      await upload.complete();
      return plan(upload.file, upload.bytes ?? 0);
    });
  }

  /**
   * As {@link receive}, but `plan` stores only as much as it needs, and the operation reads the rest from the client. The request lasts
   * until that is done, and gets the error of an operation that fails earlier.
   */
  async stream(
    caller: Caller,
    body: Readable,
    bytes: number | undefined,
    plan: (upload: Upload) => Promise<UploadWork>,
  ): Promise<Operation> {
    const upload = this.open(caller, body, bytes);
    const operation = await this.files
      .use(async () => this.begin(caller, upload, await plan(upload)))
      .catch(async (error: unknown) => {
        await upload.discard();
        throw noRoom(error);
      });
    if (upload.rest === undefined) return operation;
    await Promise.race([upload.received, operation.done]);
    if (operation.failure instanceof Error) throw operation.failure;
    return operation;
  }

  /** As {@link receive}, for a request that only looks at the file. */
  async inspect<T>(caller: Caller, body: Readable, look: (file: string) => Promise<T>): Promise<T> {
    const upload = this.open(caller, body);
    try {
      return await this.files.use(() => upload.complete().then(() => look(upload.file)));
    } catch (error) {
      throw noRoom(error);
    } finally {
      await upload.discard();
    }
  }

  private open(caller: Caller, body: Readable, bytes?: number): Upload {
    return new Upload(this.files.working(), body, this.claims.open(caller.project), bytes);
  }

  private begin(caller: Caller, upload: Upload, { failure, run, over, ...shown }: UploadWork): Operation {
    const work: OperationSpec['run'] = async (operation, cancelled) => {
      const cancel = (): void => upload.stop(new Fault('invalid', 'The operation was cancelled'));
      cancelled.addEventListener('abort', cancel, { once: true });
      if (cancelled.aborted) cancel();
      try {
        await this.files.use(() => run(upload.signal, operation, upload.claim));
      } catch (error) {
        throw faultFrom(failure, upload.signal.aborted ? upload.signal.reason : error);
      } finally {
        over?.();
        await upload.discard();
      }
    };
    try {
      return this.operations.begin(caller, { ...shown, run: work });
    } catch (error) {
      over?.();
      throw error;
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
