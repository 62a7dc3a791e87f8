/** The detached commands of one container, each in a directory of its own. `native/exec/detach.c` is the other side (decision 115). */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import type { DetachedCommand, DetachedLogPart } from '@incus/api/instances/instance-command.js';
import { conflict } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import { because } from '@incus/base/refusal.js';
import { ifPresent } from '../host/files/if-present.js';
import { readPoolRecord, writeRecord } from '../host/files/record-file.js';
import { constants, mkdir, open, readdir, readFile, rm } from '../host/lanes/files.js';
import { removeRecording } from './recorded-output.js';
import { holdRing } from './ring-holds.js';
import { readRing } from './ring-log.js';
import type { ExecRequest } from './sessions.js';

const COMMANDS_MAX = 32;
const ID = /^[0-9a-f]{12}$/;
const RECORD = 'command.json';

type Started = Pick<DetachedCommand, 'command' | 'started_at'>;

/** By directory. */
const starts = new Locks();

export class DetachedCommands {
  /** @param owner Tells the instance from an earlier one of its name, whose directory a crash may have left. */
  constructor(
    private readonly directory: string,
    private readonly owner: string,
  ) {}

  /** @param launch Resolves when the command runs. @throws Fault `conflict` if too many run */
  start(started: Started, launch: (output: ExecRequest['output']) => Promise<void>): Promise<DetachedCommand> {
    return starts.run(this.directory, async () => {
      await this.makeRoom();
      const id = randomBytes(6).toString('hex');
      const own = join(this.directory, id);
      await mkdir(own, { recursive: true, mode: 0o700 });
      try {
        await writeRecord(join(own, RECORD), { ...started, owner: this.owner });
        await launch({ stdout: join(own, 'stdout'), stderr: join(own, 'stderr'), detachedIn: own });
      } catch (error) {
        await this.remove(id);
        throw error;
      }
      return running(id, started);
    });
  }

  /** Oldest first. */
  async list(): Promise<DetachedCommand[]> {
    const found = await Promise.all((await this.ids()).map((id) => this.find(id)));
    return found.filter((one) => one !== undefined).sort((a, b) => Date.parse(a.started_at) - Date.parse(b.started_at));
  }

  /** The other methods take only an ID that this one has found. */
  async find(id: string): Promise<DetachedCommand | undefined> {
    const record = ID.test(id) ? await readPoolRecord<Started & { owner: string }>(join(this.directory, id, RECORD)) : undefined;
    if (record?.owner !== this.owner) return undefined;
    const readExit = (): Promise<string | undefined> => ifPresent(readFile(join(this.directory, id, 'exit'), 'utf8'));
    const exit = await readExit();
    // It has not started.
    if (exit === undefined) return undefined;
    const command = running(id, record);
    const ended = exited(command, exit);
    if (ended !== undefined || (await this.signal(id))) return ended ?? command;
    // The supervisor may have ended between the two reads.
    return exited(command, await readExit()) ?? { ...command, status: 'Lost' };
  }

  async read(id: string, stream: 'stdout' | 'stderr', after: number): Promise<DetachedLogPart> {
    const { bytes, end } = await readRing(join(this.directory, id, stream), after);
    return { data: bytes.toString('base64'), start: end - bytes.length, end };
  }

  /** For a while, the command waits instead of overwriting its log after these positions. */
  async hold(id: string, reader: string, positions: Readonly<Record<'stdout' | 'stderr', number>>): Promise<void> {
    for (const [stream, position] of Object.entries(positions)) await holdRing(join(this.directory, id, stream), reader, position);
  }

  /** @param number Undefined sends nothing. @returns False if the supervisor has ended */
  async signal(id: string, number?: number): Promise<boolean> {
    try {
      const fifo = await open(join(this.directory, id, 'signals'), constants.O_WRONLY | constants.O_NONBLOCK);
      try {
        if (number !== undefined) await fifo.writeFile(Buffer.of(number));
      } finally {
        await fifo.close();
      }
      return true;
    } catch (error) {
      if (['ENXIO', 'EPIPE', 'ENOENT'].includes((error as NodeJS.ErrnoException).code ?? '')) return false;
      throw error;
    }
  }

  async remove(id: string): Promise<void> {
    await rm(join(this.directory, id, RECORD), { force: true });
    for (const stream of ['stdout', 'stderr']) await removeRecording(join(this.directory, id, stream));
    await rm(join(this.directory, id), { recursive: true, force: true });
  }

  private async ids(): Promise<string[]> {
    return (await ifPresent(readdir(this.directory))) ?? [];
  }

  /** Removes what a crash has left, or else the command that ended first. */
  private async makeRoom(): Promise<void> {
    const ids = await this.ids();
    if (ids.length < COMMANDS_MAX) return;
    const all = await this.list();
    const endOf = (one: DetachedCommand): number => Date.parse(one.ended_at ?? one.started_at);
    const ended = all.filter(({ status }) => status !== 'Running').sort((a, b) => endOf(a) - endOf(b));
    const spare = ids.find((id) => !all.some((one) => one.id === id)) ?? ended[0]?.id;
    if (spare === undefined)
      throw conflict(
        `The instance already runs ${COMMANDS_MAX} detached commands. Wait for one, or end it with "incus command signal"`,
        because('quota-exceeded', ''),
      );
    await this.remove(spare);
  }
}

function running(id: string, { command, started_at }: Started): DetachedCommand {
  return { id, command, status: 'Running', exit_code: null, started_at, ended_at: null };
}

function exited(command: DetachedCommand, exit = ''): DetachedCommand | undefined {
  const [, code, endedMs] = /^(\d+) (\d+)\n/.exec(exit) ?? [];
  if (code === undefined) return undefined;
  return { ...command, status: 'Exited', exit_code: Number(code), ended_at: new Date(Number(endedMs)).toISOString() };
}
