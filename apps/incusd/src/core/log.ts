import { pino, type Logger } from 'pino';
import type { EventLogging } from '@incus/api/server/event.js';
import { hideUrlSecrets } from '@incus/base/url-secrets.js';
import { DirectLogFile, type LogFile } from '@incus/drivers/host/files/log-file.js';
import { port } from './port.js';
import type { Settings } from './config/settings.js';

export type Log = Logger;
export const Log = port('Log');

export const STDERR = 2;

/** Structured logs: to the log file when one was named, else to stderr. Warnings and up unless asked for more. */
export function createLog(
  settings: Pick<Settings, 'logFile' | 'verbose' | 'debug'>,
  file: LogFile = new DirectLogFile(settings.logFile ?? STDERR),
): Log {
  const level = settings.debug ? 'debug' : settings.verbose ? 'info' : 'warn';
  let listener: (line: string) => void = () => undefined;
  const heard = settings.debug ? 'debug' : 'info';
  const streams = [
    { level, stream: { write: (line: string) => file.write(line) } },
    { level: heard, stream: { write: (line: string) => listener(line) } },
  ] as const;
  const log = pino(
    { level: heard, base: undefined, timestamp: pino.stdTimeFunctions.isoTime, hooks: { streamWrite: (line) => hideUrlSecrets(line) } },
    pino.multistream([...streams]),
  );
  // Listeners hear of it at once, and the file when it works again.
  file.onFailure = (err) => log.error({ err }, 'could not write the log');
  file.onLoss = (lines) => log.warn({ lines }, 'log lines were lost while the log could not be written');
  setListener.set(log, (given) => (listener = given));
  return log;
}

const setListener = new WeakMap<Log, (listener: (line: string) => void) => void>();

const LEVELS: Readonly<Record<number, string>> = { 10: 'trace', 20: 'debug', 30: 'info', 40: 'warning', 50: 'error', 60: 'fatal' };

/**
 * Tells what is logged from now on, also what is not important enough for the file.
 *
 * @param isHeard Whether anybody wants it: making an event of each line is not free.
 */
export function listenToLog(log: Log, isHeard: () => boolean, tell: (message: EventLogging) => void): void {
  setListener.get(log)?.((line) => void (isHeard() && tell(eventOfLine(line).event)));
}

/** @throws Error if the line is not JSON */
export function eventOfLine(line: string): { readonly time: string; readonly event: EventLogging } {
  const { level, time = '', msg = '', ...context } = JSON.parse(line) as Record<string, unknown>;
  const text = (value: unknown): string =>
    typeof value === 'string' ? value : ((value as { message?: string } | null)?.message ?? JSON.stringify(value));
  return {
    time: String(time),
    event: {
      level: LEVELS[Number(level)] ?? 'info',
      message: String(msg),
      context: Object.fromEntries(Object.entries(context).map(([key, value]) => [key, text(value)])),
    },
  };
}
