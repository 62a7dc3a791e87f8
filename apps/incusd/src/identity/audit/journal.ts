import type { AuditEntry } from '@incus/api/access/audit.js';
import { existsSync, readFileSync } from '@incus/drivers/host/lanes/blocking.js';
import { DirectLogFile, type LogFile } from '@incus/drivers/host/files/log-file.js';
import { LogProcess } from '@incus/drivers/host/files/log-process.js';
import { lanes } from '@incus/drivers/host/lanes/lanes.js';
import type { Log } from '../../core/log.js';

/**
 * What is not in the database yet, so that a daemon that is killed forgets nothing. A request adds two lines, one when it begins and
 * one when it ends: they leave the daemon at once and are not synced, which costs microseconds.
 */
export class AuditJournal {
  private readonly file: LogFile;

  constructor(
    private readonly path: string,
    sidecar: string,
    log: Log,
  ) {
    this.file = lanes.isOpen ? new LogProcess(sidecar, path) : new DirectLogFile(path);
    this.file.onFailure = (err) => log.error({ err }, 'could not write to the audit journal; entries are lost if the daemon is killed now');
    this.file.onLoss = (lines) => log.warn({ lines }, 'the audit journal has missed lines; their entries still reach the database');
  }

  /** What an earlier daemon left, by key: of each entry the last state. */
  read(): ReadonlyMap<string, AuditEntry> {
    if (!existsSync(this.path)) return new Map();
    return new Map(readFileSync(this.path, 'utf8').split('\n').flatMap(entryIn));
  }

  add(key: string, entry: AuditEntry): void {
    this.file.write(lineOf([key, entry]));
  }

  /** Forgets everything else. */
  keep(entries: Iterable<readonly [string, AuditEntry]>): void {
    this.file.replace([...entries].map(lineOf).join(''));
  }

  close(): void {
    this.file.close();
  }
}

/** Begins with an end of line: what was written before may have been cut off. */
const lineOf = (pair: readonly [string, AuditEntry]): string => `\n${JSON.stringify(pair)}`;

/** @returns Nothing for a line that was cut off when the machine lost its power. */
function entryIn(line: string): [string, AuditEntry][] {
  try {
    return line === '' ? [] : [JSON.parse(line) as [string, AuditEntry]];
  } catch {
    return [];
  }
}
