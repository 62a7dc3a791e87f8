import type { HostLogEntry } from '@incus/api/host/host.js';
import { invalid } from '@incus/base/fault.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { open } from '@incus/drivers/host/lanes/files.js';
import { eventOfLine } from '../../core/log.js';

const TAIL_BYTES = 512 << 10;
const ENTRIES_MAX = 1000;

/** The last entries of the daemon's log. After a rotation, the earlier file fills up. @throws Fault `invalid` without a log file */
export async function readDaemonLog(path: string | undefined): Promise<HostLogEntry[]> {
  if (path === undefined) throw invalid('The daemon has no log file. Read its standard error, or start it with --logfile');
  const lines = await lastLines(path);
  const earlier = lines.isWhole && lines.texts.length < ENTRIES_MAX ? (await lastLines(`${path}.1`)).texts : [];
  return [...earlier, ...lines.texts].slice(-ENTRIES_MAX).map(entryOf);
}

async function lastLines(path: string): Promise<{ readonly texts: string[]; readonly isWhole: boolean }> {
  const file = await ifPresent(open(path, 'r'));
  if (file === undefined) return { texts: [], isWhole: true };
  try {
    const { size } = await file.stat();
    const position = Math.max(0, size - TAIL_BYTES);
    const { buffer, bytesRead } = await file.read({ buffer: Buffer.alloc(size - position), position });
    const texts = buffer.toString('utf8', 0, bytesRead).split('\n');
    return { texts: texts.slice(position === 0 ? 0 : 1).filter(Boolean), isWhole: position === 0 };
  } finally {
    await file.close();
  }
}

function entryOf(line: string): HostLogEntry {
  try {
    const { time, event } = eventOfLine(line);
    return { time, level: event.level, message: event.message, context: event.context ?? {} };
  } catch {
    // A full disk or a crash can cut a line.
    return { time: '', level: '', message: line, context: {} };
  }
}
