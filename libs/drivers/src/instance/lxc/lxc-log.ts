import { ifPresent } from '../../host/files/if-present.js';
import { readFile } from '../../host/lanes/files.js';
import { parseRawLxc } from './lxc-config.js';

/** How much of the end of a log is searched for errors, in bytes. */
const LOG_TAIL_BYTES = 256 * 1024;

/** `lxc.log.level` also takes the position in this list. */
const LEVELS = ['trace', 'debug', 'info', 'notice', 'warn', 'error', 'crit', 'alert', 'fatal'];

/** The level that `raw.lxc` sets, or else the lowest one that the daemon reads: see {@link exitStatusIn}. */
export function logLevelOf(config: Readonly<Record<string, string>>, isApplication: boolean): string {
  const [, value = ''] = parseRawLxc(config['raw.lxc'] ?? '').findLast(([key]) => key === 'lxc.log.level') ?? [];
  const wanted = value.replace(/["']/g, '').toLowerCase();
  return LEVELS.find((name, at) => wanted === name || wanted === String(at)) ?? (isApplication ? 'info' : 'warn');
}

/** `lxc-start` writes these after every failure. */
const CLOSING_LINE = / - (The container failed to start$|To get more details, run|Additional information can be obtained)/;

/** Lines of an LXC log at level ERROR, without the repeated name and time: what a user needs to see. */
export function errorsIn(log: string): string[] {
  const errors: string[] = [];
  for (const line of log.split('\n')) {
    const match = /^lxc(?:-start)? (?:\S+ )?\d{14}\.\d+ ERROR\s+(\S+) - (.*)$/.exec(line);
    if (match === null) continue;
    // "../src/lxc/file.c:function:123 - message": where in LXC it happened is no help.
    const [, part = '', text = ''] = match;
    if (!CLOSING_LINE.test(text)) errors.push(`${part}: ${text.replace(/^\S+:\d+ - /, '')}`);
  }
  return errors;
}

/**
 * How the first process ended, as a shell reports it. Only LXC's monitor learns that, and it logs a failure at level INFO.
 * @returns Undefined unless the log goes as far as the stop hook.
 */
export function exitStatusIn(log: string): number | undefined {
  const [, error, signal] = / INFO .* Child <\d+> ended on (?:error \((\d+)\)|signal .*\((\d+)\))$/m.exec(log) ?? [];
  if (error !== undefined) return Number(error);
  if (signal !== undefined) return 128 + Number(signal);
  return / INFO .* Executing script ".* hook .* stop" for container /.test(log) ? 0 : undefined;
}

/** Messages of an LXC tool on stderr, `lxc-start: NAME: FILE: FUNCTION: LINE MESSAGE`, without where they come from. */
export function toolErrorsIn(stderr: string): string[] {
  const lines = stderr.split('\n').map((line) => line.replace(/^lxc-\w+: (?:\S+: )?\S+\.c: \w+: \d+ /, '').trim());
  return lines.filter((line) => line !== '');
}

/** @returns the end of a log as text; empty when there is none. */
export async function readLog(path: string): Promise<string> {
  const log = (await ifPresent(readFile(path, 'utf8'))) ?? '';
  return log.slice(-LOG_TAIL_BYTES);
}
