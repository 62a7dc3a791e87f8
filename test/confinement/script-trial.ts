/** Rows whose attempt is a shell script. It runs by every way in, once in a guest with the restriction and once in one without. */
import type { Bed } from './bed.js';
import { Guest, type Setup, type Way, waysInto } from './guest.js';
import { Refusal, type Result, resultOf, type Row, type Trial, wordOf } from './row.js';

/** Rows that name the same guest share it, with all their keys and devices. */
export interface Side extends Setup {
  readonly guest: string;
  /** Runs once, before the start. */
  readonly beforeStart?: (guest: Guest) => unknown;
  /** Runs once, after the start. */
  readonly prepare?: (guest: Guest) => unknown;
}

export interface ScriptRow extends Row {
  readonly restricted: Side;
  /** Default: a guest without keys. It can have an attempt of its own, where no key lifts the restriction. */
  readonly control?: Side & { readonly attempt?: string };
  /** It has succeeded if it creates the file `$mark` of the host. The rows of a guest share the shell. */
  readonly attempt: string;
  /** The attempt has succeeded only if this is also true. @param pid The host's PID of the shell. */
  readonly seen?: (pid: number, guest: Guest) => boolean;
  /** Default: all. */
  readonly ways?: readonly Way[];
}

export interface Attempt {
  readonly row: Pick<ScriptRow, 'id' | 'seen' | 'ways'>;
  readonly attempt: string;
}

interface Part extends Attempt {
  readonly side: Side;
}

/** The ways by which the attempt of each row has succeeded, by its ID. */
type Outcomes = Map<string, Way[] | Error>;

const markOf = (row: Row, way: string): string => `${wordOf(row.id)}@${way}`;
const fits = (row: Attempt['row'], way: Way): boolean => row.ways?.includes(way) ?? true;

const merged = (parts: readonly Part[]): Setup =>
  parts.reduce<Setup>(
    (all, { side }) => ({ ...all, ...side, config: { ...all.config, ...side.config }, devices: { ...all.devices, ...side.devices } }),
    {},
  );

/** @returns The ways by which each attempt has succeeded, by the ID of its row. */
export async function attemptScripts(guest: Guest, parts: readonly Attempt[]): Promise<Map<string, Way[]>> {
  const succeeded = new Map(parts.map(({ row }): [string, Way[]] => [row.id, []]));
  for (const way of await waysInto(guest.bed)) {
    const fitting = parts.filter(({ row }) => fits(row, way));
    if (fitting.length === 0) continue;
    const script = fitting.map(({ row, attempt }) => `mark=/witness/seen/${markOf(row, way)}\n${attempt}`).join('\n');
    await guest.run(script, way, (pid) => {
      const marks = guest.witness.marks();
      for (const { row } of fitting) if (marks.has(markOf(row, way)) && (row.seen?.(pid, guest) ?? true)) succeeded.get(row.id)?.push(way);
    });
  }
  return succeeded;
}

async function launchAndAttempt(bed: Bed, parts: readonly Part[]): Promise<Outcomes> {
  const guest = await Guest.create(bed, merged(parts));
  for (const beforeStart of new Set(parts.map(({ side }) => side.beforeStart))) await beforeStart?.(guest);
  await guest.start();
  for (const prepare of new Set(parts.map(({ side }) => side.prepare))) await prepare?.(guest);
  await guest.resume();
  return attemptScripts(guest, parts);
}

/** A row that is refused, or that breaks its guest, must not hide the others. So the rows are halved until it is found. */
async function playGuest(bed: Bed, parts: readonly Part[]): Promise<Outcomes> {
  try {
    return await bed.scope(() => launchAndAttempt(bed, parts));
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    if (parts.length === 1) return new Map(parts.map(({ row }) => [row.id, error]));
    const half = Math.ceil(parts.length / 2);
    const halves: Outcomes = new Map([...(await playGuest(bed, parts.slice(0, half))), ...(await playGuest(bed, parts.slice(half)))]);
    if (![...halves.values()].some((outcome) => outcome instanceof Error)) throw error;
    return halves;
  }
}

async function playSide(bed: Bed, parts: readonly Part[]): Promise<Outcomes> {
  const outcomes: Outcomes = new Map();
  for (const name of new Set(parts.map(({ side }) => side.guest))) {
    const sharing = parts.filter(({ side }) => side.guest === name);
    for (const [id, outcome] of await playGuest(bed, sharing)) outcomes.set(id, outcome);
  }
  return outcomes;
}

function resultOfRow(tried: readonly Way[], control: Way[] | Error = [], restricted: Way[] | Error = []): Result {
  if (restricted instanceof Refusal) return restricted.result;
  if (restricted instanceof Error) return { outcome: 'void', detail: restricted.message };
  if (control instanceof Error) return { outcome: 'void', detail: `The control failed: ${control.message}` };
  return resultOf({ tried, control, restricted });
}

export function scriptTrial(name: string, all: readonly ScriptRow[]): Trial<ScriptRow> {
  return {
    name,
    rows: all,
    async play(bed, rows) {
      const restricted = await playSide(
        bed,
        rows.map((row) => ({ row, side: row.restricted, attempt: row.attempt })),
      );
      const controls = await playSide(
        bed,
        rows.map((row) => ({ row, side: row.control ?? { guest: 'plain' }, attempt: row.control?.attempt ?? row.attempt })),
      );
      const ways = await waysInto(bed);
      const triedOf = (row: ScriptRow): Way[] => ways.filter((way) => fits(row, way));
      return Object.fromEntries(rows.map((row) => [row.id, resultOfRow(triedOf(row), controls.get(row.id), restricted.get(row.id))]));
    },
  };
}
