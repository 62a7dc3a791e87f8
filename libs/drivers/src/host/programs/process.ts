/**
 * Starts programs. Each leads a process group and has a deadline. The whole group ends with the program, at its deadline, when its caller
 * aborts, and with this process. `startDetached` is for programs that outlive the daemon (decision 59).
 */
import { spawn, type SpawnOptions } from 'node:child_process';
import { constants } from 'node:os';
import type { Duplex, Readable, Writable } from 'node:stream';
import { Fault } from '@incus/base/fault.js';
import { lanes } from '../lanes/lanes.js';
import { open } from '../lanes/files.js';
import { type Confinement, NOBODY } from './confinement.js';
import { GroupGuard } from './group-guard.js';
import { notStartedWith } from './missing-program.js';
import type { BrokerOrder, ProcessBroker, StreamNumber } from './process-broker.js';
import { killGroup, watchProgress } from './process-group.js';
import { Sandbox } from './sandbox.js';
import { leaveService, withoutOomProtection } from './own-protection.js';

/** What a finished command left. `exitCode` is 128+N when signal N ended it, as shells report it. */
export interface ProcessResult {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
}

export interface ProcessOptions {
  readonly input?: string | Uint8Array;
  readonly env?: Readonly<Record<string, string>>;
  readonly cwd?: string;
  /** Kills the command after this many milliseconds. Default 60,000, or none with `stallMs`. */
  readonly timeoutMs?: number;
  /** The error after that time, if the program's name would tell the user nothing. */
  readonly timeoutMessage?: string;
  /** For work that grows with the data: kills the command only when it has not read, written or computed for this long. */
  readonly stallMs?: number;
  /** For a short change that does damage if it is interrupted: the command is not killed when the daemon ends. */
  readonly mustFinish?: boolean;
  readonly signal?: AbortSignal;
  /** Keep at most this much of each stream, in bytes. The rest is read and dropped. Default 1 MiB. */
  readonly outputBytesMax?: number;
  /** For a program that handles data from outside. `tools/source-rules.test.ts` lists those that need one. */
  readonly confinement?: Confinement | undefined;
  /** A command that prepares something outside of the confinement, and then executes its arguments. */
  readonly prefix?: readonly string[];
}

/** For a program with streams. Without `stallMs`, it has {@link TRANSFER}. */
export type StreamOptions = Pick<ProcessOptions, 'env' | 'cwd' | 'stallMs' | 'confinement' | 'prefix'> & {
  /** An open file or socket that the program gets as descriptor 3. */
  readonly descriptor?: number;
  /** See {@link ESSENTIAL}. */
  readonly isEssential?: boolean;
};

/** The deadline of transfers. The other side may read a whole disk before it sends anything. */
export const TRANSFER = { stallMs: 6 * 3600_000 } as const;
/** No deadline, for a program that may rightly wait for ever: a user's session, or a server. */
export const SESSION = { stallMs: Number.POSITIVE_INFINITY } as const;
/** For a small helper that the daemon cannot work without. It shares the daemon's protection against busy guests (decision 92). */
export const ESSENTIAL = { ...SESSION, isEssential: true } as const;

const TIMEOUT_MS = 60_000;

export const guard = new GroupGuard();
/**
 * `helpers/brokers.ts` keeps them. While one is missing, programs are forked from here. The programs of `outside` begin outside of the
 * daemon's service: moving each of them would wait for the kernel every time.
 */
export const brokers: Record<'own' | 'outside', ProcessBroker | undefined> = { own: undefined, outside: undefined };
export const sandbox = new Sandbox(run);

/** A program just started, by either way. Streams not asked for are /dev/null. */
interface Launched {
  readonly pid: number;
  readonly stream: (number: StreamNumber) => Duplex;
  /** Exit status, 128+N for signal N; does not wait for the streams. */
  readonly exited: Promise<number>;
  /** SIGKILL goes to the whole group, other signals to the program alone. */
  readonly kill: (signal: number) => void;
}

type LaunchOptions = StreamOptions &
  Pick<ProcessOptions, 'mustFinish'> &
  Pick<BrokerOrder, 'inputPath' | 'asNobody'> & { readonly isShort?: boolean };

/** A short command, such as `ip` or `nft`, runs with the daemon's share of the CPU. Transfers and sessions compete as a guest does. */
const isShort = ({ stallMs, confinement, timeoutMs = TIMEOUT_MS }: ProcessOptions): boolean =>
  stallMs === undefined && confinement === undefined && timeoutMs <= TIMEOUT_MS;

async function launch(command: readonly [string, ...string[]], given: LaunchOptions, streams: readonly StreamNumber[]): Promise<Launched> {
  // A program that waits for a stalled pool cannot be killed, so it is better not started. An unmount may end the stall.
  const words = command[0] === 'umount' ? [] : [...command, given.cwd ?? '', given.inputPath ?? ''];
  for (const lane of lanes.ofPoolsIn(words)) await lane.ready();
  const confined = given.confinement === undefined ? undefined : await sandbox.command(command, given.confinement);
  const argv = [...(given.prefix ?? []), ...(confined ?? command)] as [string, ...string[]];
  // The sandbox changes the user itself, and needs root for that.
  const options = confined === undefined ? given : { ...given, asNobody: false };
  const env = options.env ?? process.env;
  const isOutside = brokers.outside !== undefined && options.isShort !== true && options.isEssential !== true;
  const broker = isOutside ? brokers.outside : brokers.own;
  if (broker?.usable !== true || options.descriptor !== undefined) {
    const program = options.isEssential === true ? argv : await withoutOomProtection(argv);
    const forked = await fork(program, { ...options, env, cwd: options.cwd }, streams);
    // Only servers are moved. The child of an exec session could be in its container's cgroup by now, and must stay there.
    if (isOutside && options.descriptor !== undefined) leaveService(forked.pid, 'incus.programs');
    return forked;
  }
  const started = await broker.start({ ...options, argv, env, cwd: options.cwd, streams });
  return { ...started, stream: (number) => present(started.streams.get(number)) };
}

function present<T>(value: T | null | undefined): T {
  if (value === null || value === undefined) throw new Fault('internal', 'The program has no such stream');
  return value;
}

/** The same without the broker. */
async function fork(
  argv: readonly [string, ...string[]],
  { env, cwd, inputPath, asNobody, mustFinish, descriptor }: Omit<BrokerOrder, 'argv' | 'streams'> & Pick<StreamOptions, 'descriptor'>,
  streams: readonly StreamNumber[],
): Promise<Launched> {
  const withInput = (input?: number): Promise<Launched> => {
    const last = Math.max(2, ...streams);
    const stdio = Array.from({ length: last + 1 }, (_, number) => (streams.includes(number as StreamNumber) ? 'pipe' : 'ignore'));
    const identity = asNobody === true ? { uid: NOBODY, gid: NOBODY } : {};
    const rest = [...stdio.slice(1), ...(descriptor === undefined ? [] : [descriptor])];
    return spawned(argv, { stdio: [input ?? present(stdio[0]), ...rest], env, cwd, ...identity }, mustFinish === true);
  };
  if (inputPath === undefined) return withInput();
  const file = await open(inputPath);
  // Resolves before the close, so that the caller attaches its listeners before the program's exit is reported.
  return new Promise((resolve, reject) => {
    file
      .lend((input) => withInput(input).then(resolve))
      .catch(reject)
      .then(() => file.close())
      .catch(reject);
  });
}

function spawned(argv: readonly [string, ...string[]], options: SpawnOptions, mustFinish: boolean): Promise<Launched> {
  const [program, ...args] = argv;
  return new Promise((resolve, reject) => {
    const child = spawn(program, args, { ...options, detached: true });
    const { pid } = child;
    if (pid !== undefined && !mustFinish) guard.add(pid);
    child.once('exit', () => {
      killGroup(present(pid));
      guard.remove(present(pid));
    });
    const exited = new Promise<number>((settle) => {
      child.once('exit', (code, signalName) => settle(code ?? 128 + (signalName === null ? 0 : constants.signals[signalName])));
    });
    child.once('error', (cause) => void notStartedWith(argv, cause, [options.cwd?.toString()]).then(reject));
    child.once('spawn', () => {
      // All of them are sockets, whatever the types say about who reads and who writes.
      const stream = (number: StreamNumber): Duplex => present(child.stdio[number]) as Duplex;
      // The end of the program kills the rest of its group.
      resolve({ pid: present(pid), stream, exited, kill: (signal) => void child.kill(signal) });
    });
  });
}

const signalNumber = (signal: NodeJS.Signals | number): number => (typeof signal === 'number' ? signal : constants.signals[signal]);

/** Resolves when there is nothing more to read: the program and everything that inherited the stream have closed it. */
function drained(stream: Readable): Promise<void> {
  if (stream.closed || stream.destroyed) return Promise.resolve();
  return new Promise((resolve) => {
    stream.once('end', resolve);
    stream.once('close', resolve);
  });
}

/** Kills a program, and stops waiting for its output: a process that has left the group may keep the streams open. */
function abandon(child: Launched): void {
  child.kill(constants.signals.SIGKILL);
  for (const number of [1, 2] as const) child.stream(number).destroy();
}

/** @returns A function that throws if the program was killed because it made no progress */
function killOnStall(child: Launched, argv: readonly [string, ...string[]], stallMs: number): () => void {
  let hasStalled = false;
  if (Number.isFinite(stallMs)) {
    const stopWatching = watchProgress(child.pid, stallMs, () => {
      hasStalled = true;
      abandon(child);
    });
    child.exited.then(stopWatching, stopWatching);
  }
  return () => {
    if (hasStalled)
      throw new Fault('internal', `${argv[0]} made no progress for ${stallMs / 1000} s and was killed. Check the storage and the network`, {
        argv,
      });
  };
}

function collect(stream: Readable, bytesMax: number): () => string {
  const chunks: Buffer[] = [];
  let size = 0;
  stream.on('data', (chunk: Buffer) => {
    if (size >= bytesMax) return;
    chunks.push(chunk.subarray(0, bytesMax - size));
    size += chunk.length;
  });
  return () => Buffer.concat(chunks).toString('utf8');
}

/**
 * Runs a program to its end. Arguments are an array: nothing here ever goes through a shell.
 * @throws Fault `internal` when the program cannot be started or exceeds its time; never for its exit code.
 */
export async function run(argv: readonly [string, ...string[]], options: ProcessOptions = {}): Promise<ProcessResult> {
  const hasInput = options.input !== undefined && options.input.length > 0;
  const child = await launch(argv, { ...options, isShort: isShort(options) }, hasInput ? [0, 1, 2] : [1, 2]);
  const bytesMax = options.outputBytesMax ?? 1024 * 1024;
  const [stdout, stderr] = ([1, 2] as const).map((number) => collect(child.stream(number), bytesMax));
  let timedOut = false;
  const abort = (): void => abandon(child);
  const { stallMs, timeoutMs = stallMs === undefined ? TIMEOUT_MS : undefined } = options;
  const throwIfStalled = killOnStall(child, argv, stallMs ?? Number.POSITIVE_INFINITY);
  const timeOut = (): void => {
    timedOut = true;
    abort();
  };
  const timer = timeoutMs === undefined ? undefined : setTimeout(timeOut, timeoutMs);
  if (options.signal?.aborted) abort();
  options.signal?.addEventListener('abort', abort, { once: true });
  try {
    if (hasInput) give(child.stream(0), options.input ?? '');
    const [exitCode] = await Promise.all([child.exited, drained(child.stream(1)), drained(child.stream(2))]);
    throwIfStalled();
    if (timedOut) throw new Fault('internal', options.timeoutMessage ?? `${argv[0]} did not finish in time`, { argv });
    if (options.signal?.aborted) throw new Fault('internal', `${argv[0]} was cancelled`, { argv });
    return { exitCode, stdout: stdout?.() ?? '', stderr: stderr?.() ?? '' };
  } finally {
    clearTimeout(timer);
    options.signal?.removeEventListener('abort', abort);
  }
}

function give(stdin: Duplex, input: string | Uint8Array): void {
  // A program that does not read its input closes the pipe; its exit code tells the story, EPIPE does not.
  stdin.on('error', () => undefined);
  stdin.resume();
  stdin.end(input);
}

/** As {@link run}, but an exit code other than 0 is a Fault `internal` carrying the end of stderr. */
export async function runOk(argv: readonly [string, ...string[]], options: ProcessOptions = {}): Promise<string> {
  const result = await run(argv, options);
  if (result.exitCode === 0) return result.stdout;
  const said = (result.stderr.trim() || result.stdout.trim()).slice(-2000);
  throw new Fault('internal', `Failed to run: ${argv.join(' ')}: exit status ${result.exitCode}${said === '' ? '' : ` (${said})`}`, {
    argv,
  });
}

/** A program that goes on running, with its three streams. The caller owns it. */
export interface RunningProcess {
  readonly pid: number;
  readonly stdin: Writable;
  readonly stdout: Readable;
  readonly stderr: Readable;
  /** Exit status, once the streams have ended too. Rejects if the program was killed because it made no progress. */
  readonly exited: Promise<number>;
  /** SIGKILL goes to the whole group, other signals to the program alone. */
  kill(signal: NodeJS.Signals | number): void;
}

export async function start(argv: readonly [string, ...string[]], options: StreamOptions = {}): Promise<RunningProcess> {
  const child = await launch(argv, options, [0, 1, 2]);
  return { ...running(child, argv, options), ...streamsOf(child) };
}

export interface ReaderOptions extends Pick<ProcessOptions, 'cwd' | 'prefix'>, Pick<Confinement, 'owns' | 'reads'> {
  /** Without a sandbox it starts as root, opens its files, and changes its user itself. */
  readonly dropsRoot?: boolean;
}

/**
 * A program that reads a file made by strangers, its standard input. It has no rights, files or network: a hole in it
 * gives away nothing but what it writes. What it writes is to be iterated over.
 * @param inputPath Undefined: the caller writes the file to `stdin`.
 */
export async function startReader(
  argv: readonly [string, ...string[]],
  inputPath: string | undefined,
  { owns = [], reads = [], dropsRoot = false, ...options }: ReaderOptions = {},
): Promise<Omit<RunningProcess, 'stdin'> & Partial<Pick<RunningProcess, 'stdin'>>> {
  const env = { PATH: process.env['PATH'] ?? '/usr/sbin:/usr/bin:/sbin:/bin', LC_ALL: 'C' };
  const confinement = { user: 'reader', owns, reads } as const;
  const given = { ...options, env, confinement, asNobody: process.getuid?.() === 0 && !dropsRoot };
  const child = await (inputPath === undefined ? launch(argv, given, [0, 1, 2]) : launch(argv, { ...given, inputPath }, [1, 2]));
  // Node drops what nobody has read yet when a program it forked ends; for a listener of this kind it is kept.
  child.stream(1).on('readable', () => undefined);
  return { ...running(child, argv, {}), ...(inputPath === undefined && streamsOf(child)) };
}

/** @param awaited The streams whose ends `exited` waits for. */
function running(
  child: Launched,
  argv: readonly [string, ...string[]],
  { stallMs = TRANSFER.stallMs }: StreamOptions,
  awaited: readonly StreamNumber[] = [1, 2],
): Omit<RunningProcess, 'stdin'> {
  const [stdout, stderr] = [child.stream(1), child.stream(2)];
  const throwIfStalled = killOnStall(child, argv, stallMs);
  const exited = Promise.all([child.exited, ...awaited.map((number) => drained(child.stream(number)))]).then(([code]) => {
    throwIfStalled();
    return code;
  });
  exited.catch(() => undefined);
  return { pid: child.pid, stdout, stderr, exited, kill: (signal) => child.kill(signalNumber(signal)) };
}

function streamsOf(child: Launched): Pick<RunningProcess, 'stdin' | 'stdout' | 'stderr'> {
  const stdin = child.stream(0);
  stdin.on('error', () => undefined);
  // Nothing is ever said on it, but its end is seen only by who listens.
  stdin.resume();
  return { stdin, stdout: child.stream(1), stderr: child.stream(2) };
}

/** A running program with a fourth stream, descriptor 3, for talking to the program itself. */
export interface ControlledProcess extends RunningProcess {
  readonly control: Duplex;
}

/**
 * As {@link start}, with a control stream. `exited` does not wait for the streams to end: a command may leave processes
 * behind that keep them open. The program gets no environment but `env`.
 */
export async function startControlled(
  argv: readonly [string, ...string[]],
  { env = {}, ...options }: Pick<StreamOptions, 'env' | 'stallMs'> = {},
): Promise<ControlledProcess> {
  const child = await launch(argv, { env }, [0, 1, 2, 3]);
  const control = child.stream(3);
  control.on('error', () => undefined);
  return { ...running(child, argv, options, []), ...streamsOf(child), control };
}
