import { Inject, Injectable } from '@nestjs/common';
import { EVERYDAY, Fault, faultFrom, invalid, messageOf } from '@incus/base/fault.js';
import type { BackupTarget } from '@incus/api/values/backup-target.js';
import type { Store } from '@incus/db/store/store.js';
import { rm } from '@incus/drivers/host/lanes/files.js';
import type { Caller } from '../../core/access/caller.js';
import { requireRights } from '../../core/access/commit-rights.js';
import { projectWeb } from '../../core/config/outgoing-calls.js';
import { type EventHub, EventHubOf } from '../../core/events/event-hub.js';
import type { Operation, OperationShown } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { StoreOf } from '../../core/store.port.js';
import { requireBackupTarget } from '../migration/outgoing-connections.js';
import type { ExportDestination } from './export-destination.js';
import { ExportFiles } from './export-files.js';
import type { ExportKind, ExportOwner } from './export-kind.js';
import { exportProgress, requireCompression } from './export-rules.js';
import { exportEvent, type WantedExport } from './exports.js';
import type { DirectDownload } from './direct-download.js';
import { checkTarget, S3Object } from './s3-object.js';
import { S3Upload } from './s3-upload.js';

export interface StreamOrder<O extends ExportOwner> {
  readonly caller: Caller;
  readonly kind: ExportKind<O>;
  readonly owner: O;
  readonly wanted: WantedExport;
  readonly shown: OperationShown;
}

/** An S3 server can need long to join the parts. */
const SILENCE_MS = 120_000;

/** Backups that the server does not keep: they go to the client or to an S3 bucket while they are packed, and have no row. */
@Injectable()
export class StreamedExports {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ExportFiles) private readonly files: ExportFiles,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @EventHubOf private readonly events: EventHub,
  ) {}

  /** @returns Undefined for a backup that stays on the server. @throws Fault `invalid`, `forbidden` */
  begin<O extends ExportOwner>(order: StreamOrder<O>, download?: DirectDownload, target?: BackupTarget | null): Operation | undefined {
    const isNamed = order.wanted.name !== '';
    if (download !== undefined) {
      if (target) throw invalid('application/octet-stream is not a valid content type when a target is defined');
      if (isNamed) throw invalid('No backup name can be set when requesting a direct backup with Accept: application/octet-stream');
      return this.start(order, (operation, signal) => this.send(order, download, {}, operation, signal), download);
    }
    if (!target) return undefined;
    if (isNamed) throw invalid('No backup name can be set when setting a backup target');
    checkTarget(target);
    // A project can use the volumes of the default project.
    for (const project of [order.caller.project, order.owner.project])
      this.store.readNow((view) => requireBackupTarget(view, project, target.url));
    return this.start(order, (operation, signal) => this.upload(order, target, operation, signal));
  }

  private start<O extends ExportOwner>(
    order: StreamOrder<O>,
    work: (operation: Operation, signal: AbortSignal) => Promise<void>,
    download?: DirectDownload,
  ): Operation {
    const { caller, kind, wanted, shown } = order;
    requireCompression(wanted.compression);
    const run = (operation: Operation, signal: AbortSignal): Promise<void> =>
      this.operations.scheduler
        .run('exportStream', { owner: caller.project, signal, disks: [{ ...order.owner, pool: kind.pool(order.owner) }] }, () =>
          work(operation, signal),
        )
        .catch((error: unknown) => {
          const isCancel = signal.aborted && !(error instanceof Fault);
          throw faultFrom(kind.texts.failure, isCancel ? new Fault('unavailable', 'The backup was cancelled', EVERYDAY) : error);
        })
        .catch(async (error: unknown) => {
          if (download === undefined || caller.repeatDownload === undefined) throw error;
          // An export that finds its instance moved has sent no data, but perhaps the headers.
          for await (const chunk of caller.repeatDownload(error, signal)) await download.write(chunk, signal);
          await download.finish();
        });
    return this.operations.begin(caller, { ...shown, description: kind.texts.create, cancellable: true, run });
  }

  private async upload<O extends ExportOwner>(
    order: StreamOrder<O>,
    target: BackupTarget,
    operation: Operation,
    signal: AbortSignal,
  ): Promise<void> {
    const web = projectWeb(this.store, [order.caller.project, order.owner.project], { allowsTls12: true, silenceMs: SILENCE_MS });
    const upload = new S3Upload(new S3Object(web, target));
    try {
      await this.send(order, upload, { target: `${new URL(target.url).origin}/${target.bucket_name}/${target.path}` }, operation, signal);
    } catch (error) {
      await upload.abort().catch((cause: unknown) => {
        throw new Fault(
          'unavailable',
          `${messageOf(error)}. The uploaded parts stay in the bucket: ${messageOf(cause)}`,
          {},
          { cause: error },
        );
      });
      throw error;
    }
  }

  /** @param context Of the lifecycle events. */
  private async send<O extends ExportOwner>(
    { caller, kind, owner: { id }, wanted }: StreamOrder<O>,
    destination: ExportDestination,
    context: Readonly<Record<string, string>>,
    operation: Operation,
    signal: AbortSignal,
  ): Promise<void> {
    const current = (): O => this.store.readNow((view) => kind.owner(view, id));
    await this.files.exclusive(kind.key(id), async () => {
      signal.throwIfAborted();
      this.store.readNow((view) => requireRights(view, caller.requestor));
      const owner = current();
      // Announced first: the data leaves the server even if the backup breaks off.
      this.events.lifecycle(exportEvent(caller, kind, 'retrieved', owner, '', context));
      const target = this.files.working();
      let written: Promise<void> | undefined;
      const sink = async (chunks: AsyncIterable<Buffer>, packing = signal): Promise<void> => {
        for await (const chunk of chunks) await (written = destination.write(chunk, packing));
      };
      const order = {
        withSnapshots: !wanted.withoutSnapshots,
        rootOnly: wanted.rootOnly,
        optimized: wanted.optimized,
        compression: wanted.compression,
      };
      const output = { target, sink, notesDirectory: this.files.notesDirectory, onProgress: exportProgress(operation), signal };
      try {
        await kind.pack(owner, { ...order, ...output });
      } catch (error) {
        // If the destination has failed, that is the cause of tar's broken pipe.
        await written;
        throw error;
      } finally {
        await rm(target, { force: true });
      }
    });
    // tar does not fail if the files are deleted while it reads them.
    const owner = current();
    await destination.finish(signal);
    this.events.lifecycle(exportEvent(caller, kind, 'created', owner, '', { ...kind.createdContext(owner), ...context }));
  }
}
