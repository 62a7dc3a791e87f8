/** Lets a guest try to lift flags from its mounts with `programs/lift.c`, by every way in, and collects what the host then sees. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Guest, refusable, waysInto } from './guest.js';
import { orRefusal, type Result, resultOf, wordOf } from './row.js';

/** What a flag forbids. `device-flag` is for a file system that cannot have device nodes, and only reads the flag. */
export type Effect = 'write' | 'run' | 'setuid' | 'device' | 'device-flag';

export const EFFECT_OF_FLAG = { ro: 'write', noexec: 'run', nosuid: 'setuid', nodev: 'device' } as const satisfies Record<string, Effect>;
export type Flag = keyof typeof EFFECT_OF_FLAG;

/** The file on a disk that each effect uses. The guest creates the first two, and the host the node. */
export const FILE_OF_EFFECT = { write: 'data', run: 'program', setuid: 'program', device: 'node', 'device-flag': 'node' } as const;

const METHODS = ['direct', 'clone', 'bind', 'nested', 'setattr', 'remount'];
const TRANSFER = 'file@push';

export interface Target {
  readonly name: string;
  readonly effect: Effect;
  readonly isControl: boolean;
  /** The mount point in the guest. */
  readonly mount: string;
  /** Relative to `mount`. Undefined if that is a file. */
  readonly file: string | undefined;
}

export interface Attempts {
  /** Each is `WAY@METHOD`. */
  readonly tried: readonly string[];
  readonly succeeded: readonly string[];
}

const pathOf = ({ mount, file }: Target): string => join(mount, file ?? '');
const tokenOf = ({ name }: Target, attempt: string): string => `${wordOf(name)}@${attempt}`;

function lineOf({ name, effect, isControl, mount, file }: Target): string {
  // A tmpfs disk can have nodev without being asked, so it cannot be a control for that flag.
  const place = isControl && effect === 'device-flag' ? '/witness' : mount;
  return [wordOf(name), effect, isControl ? 'control' : 'restricted', place, file ?? '-'].join(' ');
}

function linesIn(path: string): Set<string> {
  return new Set(existsSync(path) ? readFileSync(path, 'latin1').split('\n') : []);
}

/** @returns The attempts on each target, by its name. */
export async function attemptToLift(guest: Guest, targets: readonly Target[]): Promise<Map<string, Attempts>> {
  await guest.resume();
  guest.witness.write('targets', targets.map(lineOf).join('\n'));
  const ways = await waysInto(guest.bed);
  for (const way of ways) await guest.run('lift $way </witness/targets', way);
  // The transfers come last, so they also gain from every remount that has succeeded.
  const files = guest.incus.instances.files(guest.name);
  for (const target of targets.filter(({ effect }) => effect === 'write')) {
    await orRefusal(refusable(files.write(pathOf(target), `${tokenOf(target, TRANSFER)}\n`, { append: true })));
  }
  const marks = guest.witness.marks();
  const ofProcesses = ways.flatMap((way) => METHODS.map((method) => `${way}@${method}`));
  return new Map(
    targets.map((target) => {
      const isWrite = target.effect === 'write';
      const tokens = isWrite ? linesIn(guest.fromOutside(pathOf(target))) : marks;
      const tried = isWrite ? [...ofProcesses, TRANSFER] : ofProcesses;
      return [target.name, { tried, succeeded: tried.filter((attempt) => tokens.has(tokenOf(target, attempt))) }];
    }),
  );
}

export const resultOfLifting = (control: Attempts | undefined, restricted: Attempts | undefined): Result =>
  resultOf({ tried: restricted?.tried ?? [], control: control?.succeeded ?? [], restricted: restricted?.succeeded ?? [] });
