import { constants } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { readFile } from '../../host/lanes/files.js';
import { parseRawLxc } from './lxc-config.js';

/** First real-time signal programs may use; the C library keeps 32 and 33 for itself. */
const SIGRTMIN = 34;
const SIGRTMAX = 64;
/** What systemd takes as "halt". */
const SIGRTMIN_PLUS_3 = SIGRTMIN + 3;

/** Number of a signal as LXC lets it be written: `SIGPWR`, `PWR`, `SIGRTMIN+3`, `30`. Undefined: not a signal. */
export function signalNumber(text: string): number | undefined {
  const name = text.trim().toUpperCase().replace(/^SIG/, '');
  const realTime = /^RT(MIN|MAX)(?:([+-])(\d+))?$/.exec(name);
  if (realTime !== null) {
    const offset = Number(`${realTime[2] ?? '+'}${realTime[3] ?? '0'}`);
    return inRange((realTime[1] === 'MIN' ? SIGRTMIN : SIGRTMAX) + offset);
  }
  if (/^\d+$/.test(name)) return inRange(Number(name));
  return (constants.signals as Readonly<Record<string, number>>)[`SIG${name}`];
}

const inRange = (number: number): number | undefined => (number >= 1 && number <= SIGRTMAX ? number : undefined);

/** A halt signal set by `raw.lxc`, which wins over everything. */
export function configuredHaltSignal(raw: string | undefined): number | undefined {
  const entry = parseRawLxc(raw ?? '').findLast(([key]) => key === 'lxc.signal.halt');
  return entry === undefined ? undefined : signalNumber(entry[1]);
}

/** Whether a process handles a signal, by itself or by a descriptor: otherwise the first process of a container ignores it. */
const isHandled = (status: string, signal: number): boolean => isInMasks(status, signal, ['SigBlk', 'SigCgt']);

export function isInMasks(status: string, signal: number, masks: readonly string[]): boolean {
  const bit = 1n << BigInt(signal - 1);
  return masks.some((mask) => (BigInt(`0x${new RegExp(`^${mask}:\\s+([0-9a-f]+)$`, 'm').exec(status)?.[1] ?? '0'}`) & bit) !== 0n);
}

/**
 * systemd blocks its signals and reads them from a signalfd. An init that does not handle SIGRTMIN+3 is not systemd, and gets SIGPWR, as
 * from LXC.
 * @param status Content of `/proc/PID/status` of the init process.
 * @returns Undefined if it handles neither signal, or not yet.
 */
export function haltSignalFor(status: string): number | undefined {
  return [SIGRTMIN_PLUS_3, constants.signals.SIGPWR].find((signal) => isHandled(status, signal));
}

/** How long to wait for a newly started init to install its signal handlers, in milliseconds. */
const LISTEN_WAIT_MS = 2_000;
const LISTEN_POLL_MS = 20;

/** @param ofApplication The signal that the command of an application container expects. */
export async function haltSignal(raw: string | undefined, ofApplication: number | undefined, pid: number): Promise<number> {
  const configured = configuredHaltSignal(raw) ?? ofApplication;
  if (configured !== undefined) return configured;
  for (const deadline = Date.now() + LISTEN_WAIT_MS; Date.now() < deadline; await pause(LISTEN_POLL_MS)) {
    const signal = haltSignalFor(await readFile(`/proc/${pid}/status`, 'utf8'));
    if (signal !== undefined) return signal;
  }
  return constants.signals.SIGPWR;
}
