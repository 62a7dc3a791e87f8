import { messageOf } from '@incus/base/fault.js';

const said = new Set<string>();

/** Logs each kind of failure once: guests can repeat it, and the log is in memory. */
export function complain(what: string, error: unknown): void {
  if (said.has(what)) return;
  said.add(what);
  process.stderr.write(`${what}: ${messageOf(error)}\n`);
}
