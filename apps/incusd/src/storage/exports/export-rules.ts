import { invalid } from '@incus/base/fault.js';
import { isUnsetTimestamp } from '@incus/api/values/time.js';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { readServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import type { View } from '@incus/db/store/store.js';
import { compressionError } from '@incus/drivers/image/packing/image-pack.js';
import { byteProgress } from '../../core/operations/byte-progress.js';
import type { Operation } from '../../core/operations/operation.js';

/** Rules for backups of instances and of custom volumes. */

/** Progress is announced at most this often, in milliseconds. */
const PROGRESS_INTERVAL_MS = 1_000;

/** @throws Fault `invalid` */
export function requireCompression(commandLine: string): void {
  const problem = compressionError(commandLine);
  if (problem !== undefined) throw invalid(problem);
}

/** The next of `backup0`, `backup1`, … */
export function nextExportName(taken: readonly string[]): string {
  const numbers = taken.map((name) => Number(/^backup(\d{1,9})/.exec(name)?.[1] ?? '-1'));
  return `backup${Math.max(-1, ...numbers) + 1}`;
}

/** Backups keep their times in whole seconds. */
export const toSecond = (date: Date): string => date.toISOString().replace(/\.\d+Z$/, 'Z');

export const exportExpiry = (text: string): string | undefined => (isUnsetTimestamp(text) ? undefined : toSecond(new Date(text)));

/** Tells clients how much was written. */
export function exportProgress(operation: Operation): (writtenBytes: number) => void {
  return byteProgress(PROGRESS_INTERVAL_MS, (text) => operation.updateMetadata({ create_backup_progress: text }));
}

/** @param project Whose own setting comes first, where backups follow projects. */
export function defaultCompression(view: View, project?: string): string {
  const own = project === undefined ? undefined : getProject(view, project).config['backups.compression_algorithm'];
  return own || new ServerConfigValues(readServerConfig(view)).text('backups.compression_algorithm');
}
