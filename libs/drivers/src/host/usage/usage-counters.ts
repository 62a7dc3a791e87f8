/** Counters of the kernel. Synchronous: it answers from memory, and a trip through the thread pool takes many times as long. */

import { closeSync, existsSync, openSync, readSync } from '../lanes/blocking.js';

/** Totals that only grow, by device. One may start again from zero, appear or disappear at any time. */
export type Counters = ReadonlyMap<string, number>;

/** What a host or an instance uses now, and has used so far. Undefined: not measured. */
export interface UsageReading {
  readonly cpuSeconds: number | undefined;
  readonly memoryBytes: number | undefined;
  /** Space in use, if the source of the reading knows it. Otherwise the file system or the pool is asked, less often. */
  readonly diskBytes?: number | undefined;
  readonly readBytes: Counters | undefined;
  readonly writtenBytes: Counters | undefined;
  readonly receivedBytes: Counters | undefined;
  readonly sentBytes: Counters | undefined;
}

export interface Traffic {
  readonly receivedBytes: Map<string, number>;
  readonly sentBytes: Map<string, number>;
}

/** The process, cgroup or interface has gone, or the kernel does not have this file. */
const ABSENT = new Set(['ENOENT', 'ESRCH', 'ENODEV', 'EINVAL']);
const piece = Buffer.allocUnsafeSlow(16 * 1024);

/** @param bytesMax Reading ends soon after this many bytes. @returns Undefined if the file is absent. */
export function readKernelFile(path: string, bytesMax = Number.POSITIVE_INFINITY): string | undefined {
  let file: number | undefined;
  try {
    file = openSync(path, 'r');
    let text = '';
    for (let count = 1; count > 0 && text.length < bytesMax; text += piece.toString('latin1', 0, count)) count = readSync(file, piece);
    return text;
  } catch (error) {
    if (ABSENT.has((error as NodeJS.ErrnoException).code ?? '')) return undefined;
    throw error;
  } finally {
    if (file !== undefined) closeSync(file);
  }
}

/** The first group of the pattern, multiplied by `unit`. Undefined without a match. */
export function numberIn(text: string | undefined, pattern: RegExp, unit = 1): number | undefined {
  const found = pattern.exec(text ?? '')?.[1];
  return found === undefined ? undefined : Number(found) * unit;
}

/** @param text As in `/proc/net/dev`. */
export function trafficIn(text: string, isCounted: (name: string) => boolean): Traffic {
  const traffic: Traffic = { receivedBytes: new Map(), sentBytes: new Map() };
  for (const [, name = '', received, sent] of text.matchAll(/^ *([^ :\n]+): *(\d+)(?: +\d+){7} +(\d+) /gm)) {
    if (!isCounted(name)) continue;
    traffic.receivedBytes.set(name, Number(received));
    traffic.sentBytes.set(name, Number(sent));
  }
  return traffic;
}

/** Names and numbers of devices are used again. */
const REMEMBERED_MS = 600_000;

/** Tells hardware from partitions, LVM, RAID, bridges, bonds and veth pairs, which would count the same bytes a second time. */
export class PhysicalDevices {
  private readonly known = new Map<string, boolean>();
  private untilMs = 0;

  /** @param root Below which `/sys` is; empty for the real one. */
  constructor(private readonly root = '') {}

  /** @param number `MAJOR:MINOR`. */
  isDisk(number: string): boolean {
    return this.hasDevice(`dev/block/${number}`);
  }

  isNic(name: string): boolean {
    return this.hasDevice(`class/net/${name}`);
  }

  private hasDevice(path: string): boolean {
    const nowMs = performance.now();
    if (nowMs > this.untilMs) {
      this.known.clear();
      this.untilMs = nowMs + REMEMBERED_MS;
    }
    const has = this.known.get(path) ?? existsSync(`${this.root}/sys/${path}/device`);
    this.known.set(path, has);
    return has;
  }
}
