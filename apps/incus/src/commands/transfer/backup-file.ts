import { closeSync, createReadStream, openSync, statSync } from 'node:fs';
import { Readable } from 'node:stream';
import type { Operation } from '@incus/api/server/operation.js';
import { messageOf } from '@incus/base/fault.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import { RunningOperation } from '@incus/client/running-operation.js';
import { CodedError } from '../../coded-error.js';
import { boolFlag } from '../../cli/flags.js';
import { eventsFor, runOperation, waitFor } from '../../cli/wait.js';
import { Progress } from '../../output/progress.js';
import { printWarning } from '../../output/stdio.js';
import { systemErrorText } from '../../output/system-error.js';
import { transferProgress } from '../../output/transfer-progress.js';
import { BrokenDownload, isStandardOutput, requireFreeTarget, saveReply } from './save-reply.js';

export const isStandardInput = (file: string): boolean => ['-', '/dev/stdin', '/dev/fd/0', '/proc/self/fd/0'].includes(file);

/** Fails early if the file is missing or unreadable. A named pipe is not opened: its writer would take that for the reader. */
export function requireReadable(file: string): void {
  if (!isStandardInput(file) && !statSync(file, { throwIfNoEntry: false })?.isFIFO()) closeSync(openSync(file, 'r'));
}

export const overwriteFlag = boolFlag('Overwrite an existing file', 'f');

export interface Upload {
  readonly chunks: AsyncIterable<Buffer>;
  /** Undefined for a pipe. */
  readonly size: number | undefined;
}

/** A file, a pipe or standard input. */
export function uploadOf(file: string): Upload {
  const stats = isStandardInput(file) ? undefined : statSync(file);
  async function* chunks(): AsyncGenerator<Buffer> {
    yield* (stats === undefined ? process.stdin : createReadStream(file, { highWaterMark: 1024 * 1024 })) as AsyncIterable<Buffer>;
  }
  return { chunks: chunks(), size: stats?.isFile() ? stats.size : undefined };
}

export interface BackupImport {
  readonly client: IncusClient;
  readonly url: string;
  readonly file: string | Upload;
  /** Those with an empty value are left out. */
  readonly headers: Readonly<Record<string, string>>;
  readonly quiet: boolean;
  /** As in "Importing instance: 10%". */
  readonly importing: string;
}

/** Uploads a file, a pipe or standard input, and waits until the server has imported it. */
export async function importBackup({ client, url, file, quiet, importing, ...wanted }: BackupImport): Promise<Operation> {
  const { chunks: content, size } = typeof file === 'string' ? uploadOf(file) : file;
  const progress = new Progress(quiet, (state) => `${importing}: ${state}`);
  const onBytes = transferProgress(progress);
  async function* chunks(): AsyncGenerator<Buffer> {
    for await (const chunk of content) {
      onBytes(chunk.length, size);
      yield chunk;
    }
  }
  const all = { ...wanted.headers, 'content-length': String(size ?? '') };
  const headers = Object.fromEntries(Object.entries(all).filter(([, value]) => value !== ''));
  const events = await eventsFor(client, progress);
  try {
    const { envelope } = await client.post<Operation>(url, Readable.from(chunks(), { objectMode: false }), { headers });
    return await waitFor(new RunningOperation(client, envelope.metadata, events), progress);
  } finally {
    events?.close();
    progress.done();
  }
}

const DAY_MS = 24 * 60 * 60 * 1000;
const REASON_MS = 5000;

export interface BackupExport {
  readonly client: IncusClient;
  /** Where backups of the object are. */
  readonly url: string;
  /** What the backup has besides a name and an end. */
  readonly options: Readonly<Record<string, unknown>>;
  readonly file: string;
  readonly mayOverwrite: boolean;
  readonly quiet: boolean;
  /** As in "Backing up storage volume: 10%". */
  readonly preparing: string;
  readonly exporting: string;
  /** As in "Failed to create backup: no space left". */
  readonly createFailed: string;
  readonly fetchFailed: string;
}

/** Saves a new backup in a file. Nothing stays on the server. */
export async function exportBackup(wanted: BackupExport): Promise<void> {
  requireFreeTarget(wanted.file, wanted.mayOverwrite);
  const quiet = wanted.quiet || isStandardOutput(wanted.file);
  const progress = new Progress(quiet, (state) => `${wanted.exporting}: ${state}`);
  if (await wanted.client.hasExtension('direct_backup')) await exportDirectly(wanted, progress);
  else await exportStored({ ...wanted, quiet }, progress);
  progress.done('Backup exported successfully!');
}

/** The server sends the backup while it packs it. */
async function exportDirectly({ client, url, options, file, mayOverwrite, ...texts }: BackupExport, progress: Progress): Promise<void> {
  const reply = await client
    .stream('POST', url, { body: options, headers: { accept: 'application/octet-stream' } })
    .catch((error: unknown) => {
      throw new Error(`${texts.createFailed}: ${messageOf(error)}`, { cause: error });
    });
  try {
    await saveReply(reply, file, progress, mayOverwrite);
  } catch (error) {
    if (!(error instanceof BrokenDownload)) throw error;
    throw new Error(`${texts.fetchFailed}: ${(await failureOf(client, reply.headers['x-incus-operation'])) || error.message}`, {
      cause: error,
    });
  }
}

/** Why the operation behind a download failed. Empty if the server does not say. */
async function failureOf(client: IncusClient, id: unknown): Promise<string> {
  if (typeof id !== 'string') return '';
  const asked = client.get<Operation>(path`/1.0/operations/${id}`, { signal: AbortSignal.timeout(REASON_MS) });
  return (await asked.catch(() => undefined))?.value.err ?? '';
}

/** Has the server make a backup, downloads it and removes it from the server. */
async function exportStored(wanted: BackupExport, progress: Progress): Promise<void> {
  const { client, url, quiet } = wanted;
  // A backup nobody fetches goes away by itself.
  const body = { name: '', expires_at: new Date(Date.now() + DAY_MS).toISOString(), ...wanted.options };
  const preparing = new Progress(quiet, (state) => `${wanted.preparing}: ${state}`);
  const done = await runOperation(client, preparing, { method: 'POST', url, body }).catch((error: unknown) => {
    throw new Error(`${wanted.createFailed}: ${messageOf(error)}`, { cause: error });
  });
  const backup = decodeURIComponent(done.resources?.['backups']?.[0]?.split('?')[0]!.split('/').pop() ?? '');
  const backupUrl = `${url}/${encodeURIComponent(backup)}`;
  try {
    await saveReply(await client.stream('GET', `${backupUrl}/export`), wanted.file, progress, wanted.mayOverwrite);
  } catch (error) {
    progress.done();
    // The local file failed, not the server.
    if (error instanceof CodedError || systemErrorText(error) !== undefined) throw error;
    throw new Error(`${wanted.fetchFailed}: ${messageOf(error)}`, { cause: error });
  } finally {
    const removal = client.operation('DELETE', backupUrl).then((operation) => operation.wait());
    await removal.catch((error: unknown) => printWarning(`Backup "${backup}" stays on the server for a day: ${messageOf(error)}`));
  }
}
