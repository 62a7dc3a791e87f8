import { existsSync, openSync, readFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { libc } from '../libc.js';

/** One line of `/proc/PID/mountinfo`, decoded. */
export interface MountEntry {
  readonly id: number;
  readonly parentId: number;
  /** `major:minor` of the file system. */
  readonly device: string;
  /** What part of the file system is shown. */
  readonly root: string;
  readonly mountPoint: string;
  readonly options: string;
  /** `shared:N`, `master:N`, … */
  readonly propagation: readonly string[];
  readonly type: string;
  readonly source: string;
  readonly superOptions: string;
}

/** The kernel writes space, tab, newline and backslash as octal; the file holds bytes, so it is read as latin1. */
function decodePath(field: string): string {
  const bytes = field.replace(/\\([0-7]{3})/g, (_match, digits: string) => String.fromCharCode(Number.parseInt(digits, 8)));
  return Buffer.from(bytes, 'latin1').toString('utf8');
}

/** @param text A mountinfo file read as latin1. Lines that do not parse are left out. */
export function parseMountinfo(text: string): MountEntry[] {
  const entries: MountEntry[] = [];
  for (const line of text.split('\n')) {
    const [left, right] = line.split(' - ', 2);
    const fields = left?.split(' ') ?? [];
    const behind = right?.split(' ') ?? [];
    if (fields.length < 6 || behind.length < 2) continue;
    const [id = '', parent = '', device = '', root = '', mountPoint = '', options = '', ...propagation] = fields;
    const [type = '', source = '', superOptions = ''] = behind;
    entries.push({
      id: Number(id),
      parentId: Number(parent),
      device,
      root: decodePath(root),
      mountPoint: decodePath(mountPoint),
      options,
      propagation,
      type,
      source: decodePath(source),
      superOptions,
    });
  }
  return entries;
}

const MOUNTINFO = '/proc/self/mountinfo';

interface Table {
  readonly entries: readonly MountEntry[];
  readonly byPoint: ReadonlyMap<string, MountEntry>;
}

let watched: number | undefined;
let known: Table | undefined;

/** The kernel answers from memory, and signals each mount and unmount. It does not signal the rename of a mount point's parent. */
function current(): Table {
  watched ??= openSync(MOUNTINFO, 'r');
  if (libc().hasEvent(watched) || known === undefined) {
    const entries = readMountTable();
    known = { entries, byPoint: new Map(entries.map((entry) => [entry.mountPoint, entry])) };
  }
  return known;
}

/** Each start of a container changes the table twice, and a host with ZFS has a line for each volume. */
let byLine = new Map<string, readonly MountEntry[]>();

export function readMountTable(): MountEntry[] {
  const lines = readFileSync(MOUNTINFO, 'latin1').split('\n');
  // The copy keeps an entry from holding the whole text in memory.
  byLine = new Map(lines.map((line) => [line, byLine.get(line) ?? parseMountinfo(Buffer.from(line, 'latin1').toString('latin1'))]));
  return [...byLine.values()].flat();
}

export const mountTable = (): readonly MountEntry[] => current().entries;

/** The mount that holds an absolute path without links. It does not touch that path. */
export function mountOf(path: string): MountEntry | undefined {
  const { byPoint } = current();
  let point = path;
  while (!byPoint.has(point) && point !== dirname(point)) point = dirname(point);
  return byPoint.get(point);
}

/** Where the host mounts file systems at its boot, besides the root. */
export function fstabMountPoints(file = '/etc/fstab'): string[] {
  const lines = existsSync(file) ? readFileSync(file, 'latin1').split('\n') : [];
  return lines.flatMap((line) => {
    const [source = '', point = '', , options = ''] = line.trim().split(/\s+/);
    const isMountedAtBoot = !source.startsWith('#') && /^\/./.test(point) && !options.split(',').includes('noauto');
    return isMountedAtBoot ? [resolve(decodePath(point))] : [];
  });
}
