import { existsSync, readdirSync, readFileSync, readlinkSync, realpathSync } from 'node:fs';
import { isAbsolute, join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { Fault, messageOf } from '@incus/base/fault.js';
import { ConnectError } from '@incus/client/api-error.js';
import { IncusClient } from '@incus/client/incus-client.js';
import { isLostConnection } from '@incus/client/lost-connection.js';
import { UnixTransport } from '@incus/client/unix-transport.js';
import { inspectProcess, isRunning, signalProcess, startDetached } from '@incus/drivers/host/kernel/detached.js';
import { run, runOk } from '@incus/drivers/host/programs/process.js';

/** How a daemon is started again. */
export interface DaemonPlace {
  readonly socket: string;
  /** Its systemd units, the socket first; empty for a plain process. */
  readonly units: readonly string[];
  /** The name of its snap, or empty. */
  readonly snap: string;
  readonly argv: readonly string[];
  readonly env: Readonly<Record<string, string>>;
}

const STOP_MS = 600_000;
/** The source may start all of its instances before it is ready. */
const START_MS = 1_800_000;
const STARTS_MAX = 3;
const POLL_MS = 100;

export const clientOf = ({ socket }: Pick<DaemonPlace, 'socket'>): IncusClient => new IncusClient(new UnixTransport(socket));

/** The daemon behind a socket; undefined if none answers. */
export async function runningDaemon(socket: string, units: readonly string[], snap = ''): Promise<DaemonPlace | undefined> {
  if (!existsSync(socket)) return undefined;
  let pid: number;
  try {
    pid = (await clientOf({ socket }).server()).environment?.server_pid ?? 0;
  } catch {
    // A socket that a daemon left behind.
    return undefined;
  }
  const isManaged = existsSync('/run/systemd/system') && (snap !== '' || isInUnit(units, pid));
  return {
    socket,
    units: isManaged ? units : [],
    snap: isManaged ? snap : '',
    argv: inspectProcess(pid)?.argv ?? [],
    env: environmentOf(pid),
  };
}

/** Found by its cgroup, since a unit may run a script that starts the daemon. */
function isInUnit(units: readonly string[], pid: number): boolean {
  const groups = readFileSync(`/proc/${pid}/cgroup`, 'utf8').split(/[/\n]/);
  return units.some((unit) => groups.includes(unit));
}

function environmentOf(pid: number): Record<string, string> {
  const lines = readFileSync(`/proc/${pid}/environ`, 'utf8')
    .split('\0')
    .filter((line) => line.includes('='));
  return Object.fromEntries(lines.map((line) => [line.slice(0, line.indexOf('=')), line.slice(line.indexOf('=') + 1)]));
}

/**
 * Stops the instances, the networks and the daemon, and keeps it from starting with the host. Its units come last: with the socket of
 * LXD its service would end, and leave the instances running.
 */
export async function stopDaemon(place: DaemonPlace): Promise<void> {
  const pid = (await clientOf(place).server()).environment?.server_pid ?? 0;
  await clientOf(place)
    .raw('PUT', '/internal/shutdown')
    .catch((error: unknown) => {
      // It may close its connections without an answer, and end a moment later.
      if (error instanceof ConnectError && isLostConnection(error.cause)) return;
      if (inspectProcess(pid) !== undefined) throw error;
    });
  await until(() => inspectProcess(pid) === undefined, STOP_MS, 'The daemon did not stop');
  if (place.snap !== '') await runOk(['snap', 'stop', '--disable', place.snap], { timeoutMs: STOP_MS });
  else await disableUnits(place.units);
}

export async function disableUnits(units: readonly string[]): Promise<void> {
  if (await areInstalled(units)) await runOk(['systemctl', 'disable', '--now', ...units], { timeoutMs: STOP_MS });
}

/** Stops a daemon of ours that does not answer yet: it starts, or waits for its cluster. @param files It has one of them open. */
export async function stopStartingDaemon(files: readonly string[]): Promise<void> {
  const wanted = files.filter((file) => existsSync(file)).map((file) => realpathSync(file));
  const daemons = readdirSync('/proc')
    .filter((pid) => /^\d+$/.test(pid) && Number(pid) !== process.pid)
    .flatMap((pid) => inspectProcess(Number(pid)) ?? [])
    .filter(({ pid, argv }) => argv.some((word) => word.includes('incusd')) && openFiles(pid).some((file) => wanted.includes(file)));
  for (const daemon of daemons) signalProcess(daemon, 'SIGPWR');
  await until(() => !daemons.some(isRunning), STOP_MS, 'The daemon did not stop');
}

function openFiles(pid: number): string[] {
  const unlessGone = (read: () => string[]): string[] => {
    try {
      return read();
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return [];
      throw error;
    }
  };
  return unlessGone(() => readdirSync(`/proc/${pid}/fd`)).flatMap((file) => unlessGone(() => [readlinkSync(`/proc/${pid}/fd/${file}`)]));
}

/** Our package replaces that of a stock Incus, which removes its units. After the takeover their names are aliases of ours. */
export async function areInstalled(units: readonly string[]): Promise<boolean> {
  if (units.length === 0 || (await run(['systemctl', 'cat', ...units])).exitCode !== 0) return false;
  const ids = await runOk(['systemctl', 'show', '--property=Id', '--value', ...units]);
  return units.every((unit) => ids.split('\n').includes(unit));
}

/** Units can outlive their package. systemd would give their state to our units, when their names become aliases of those. */
export async function stopStockUnits(): Promise<void> {
  for (const unit of STOCK_UNITS) {
    const state = (await run(['systemctl', 'is-active', unit])).stdout.trim();
    if (state !== 'inactive') await runOk(['systemctl', state === 'failed' ? 'reset-failed' : 'stop', unit], { timeoutMs: STOP_MS });
  }
}

/** False after its package was removed. */
export async function canStart({ snap, argv: [program = ''], units }: DaemonPlace): Promise<boolean> {
  return snap !== '' || (program !== '' && (!isAbsolute(program) || existsSync(program))) || (await areInstalled(units));
}

interface Waiting {
  /** Ends the wait, but not the daemon's start. */
  readonly interrupted?: AbortSignal | undefined;
  /** What to check if the daemon does not become ready. */
  readonly advice?: string | undefined;
  readonly timeoutMs?: number;
}

/** @param output Where a process without units writes. Resolves when the daemon serves. */
export async function startDaemon(place: DaemonPlace, output: string, waiting: Waiting = {}): Promise<void> {
  const { interrupted, advice } = waiting;
  try {
    await launch(place, output, waiting);
  } catch (error) {
    interrupted?.throwIfAborted();
    throw advice === undefined ? error : new Fault('unavailable', `${messageOf(error)}. ${advice}`, {}, { cause: error });
  }
}

/** As {@link startDaemon}, and starts a daemon again that has exited. */
export async function startPersistently(
  place: DaemonPlace,
  output: string,
  tell: (line: string) => void,
  interrupted: AbortSignal | undefined,
): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await startDaemon(place, output, { interrupted });
    } catch (error) {
      // `unavailable`: it still runs, and the wait is over.
      if (attempt === STARTS_MAX || interrupted?.aborted === true || (error instanceof Fault && error.kind === 'unavailable')) throw error;
      tell(`The daemon exited during its start. Starting it again. Reason: ${messageOf(error).split('\n').at(-1)}`);
    }
  }
}

async function launch(place: DaemonPlace, output: string, waiting: Waiting): Promise<void> {
  const { interrupted, timeoutMs = START_MS } = waiting;
  // Service managers wait for the daemon, too.
  const patience = { timeoutMs, ...(interrupted === undefined ? {} : { signal: interrupted }) };
  const [program, ...args] = place.argv;
  if (place.snap !== '') await runOk(['snap', 'start', '--enable', place.snap], patience);
  else if (await areInstalled(place.units)) await runOk(['systemctl', 'enable', '--now', ...place.units], patience);
  else if (program === undefined) throw new Fault('internal', 'It is unknown how the daemon was started. Start it yourself');
  else if (place.units.length > 0) await startAsUnit(place, [program, ...args]);
  else {
    const { exited } = await startDetached([program, ...args], output, { env: place.env });
    const ended = exited.then((how) => {
      throw new Fault('internal', `${program} ended (${how}): ${readFileSync(output, 'utf8').trim().slice(-2000)}`);
    });
    const over = new AbortController();
    const signal = AbortSignal.any([over.signal, ...(interrupted === undefined ? [] : [interrupted])]);
    await Promise.race([ended, ready(place, { ...waiting, interrupted: signal })]).finally(() => over.abort());
    return;
  }
  await ready(place, waiting);
}

/** Runs it as a transient unit with the name of the removed one, where its package finds it after a reinstall. */
async function startAsUnit({ units, env }: DaemonPlace, argv: readonly string[]): Promise<void> {
  const name = units.find((unit) => unit.endsWith('.service')) ?? '';
  const properties = ['KillMode=process', 'Delegate=yes', 'TasksMax=infinity', 'LimitNOFILE=1048576'].map((line) => `--property=${line}`);
  const variables = Object.entries(env).flatMap(([key, value]) => (SYSTEMD_OWN.test(key) ? [] : [`--setenv=${key}=${value}`]));
  // Our generator gives up the name, now that the state is the stock daemon's again.
  await runOk(['systemctl', 'daemon-reload'], { timeoutMs: START_MS });
  await runOk(['systemd-run', '--quiet', '--collect', `--unit=${name}`, ...properties, ...variables, ...argv], { timeoutMs: START_MS });
}

/** The variables that systemd sets for a service. */
const SYSTEMD_OWN = /^(LISTEN_|NOTIFY_SOCKET$|INVOCATION_ID$|JOURNAL_STREAM$|SYSTEMD_EXEC_PID$)/;

/** Resolves when the source has started the instances that it starts by itself. */
export const autostartDone = (place: DaemonPlace): Promise<void> => ready(place, {}, '/internal/ready');

/** @param route The default does not wait for instances, which are checked one by one. */
async function ready(place: DaemonPlace, { interrupted, timeoutMs = START_MS }: Waiting, route = '/1.0/projects'): Promise<void> {
  let reason = '';
  const serves = async (): Promise<boolean> => {
    interrupted?.throwIfAborted();
    try {
      await clientOf(place).raw('GET', route, { signal: interrupted });
      return true;
    } catch (error) {
      reason = messageOf(error);
      return false;
    }
  };
  await until(serves, timeoutMs, () => `The daemon did not become ready: ${reason}`);
}

export async function until(
  isSo: () => boolean | Promise<boolean>,
  timeoutMs: number,
  problem: string | (() => string),
  pollMs = POLL_MS,
): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  while (!(await isSo())) {
    if (performance.now() > deadline) throw new Fault('unavailable', typeof problem === 'string' ? problem : problem());
    await pause(pollMs);
  }
}

/** How to start our daemon if it does not run yet. */
export const ownPlace = (dir: string, program: string): DaemonPlace => ({
  socket: join(dir, 'unix.socket'),
  units: existsSync('/run/systemd/system') && existsSync('/lib/systemd/system/incusd.service') ? OWN_UNITS : [],
  snap: '',
  argv: [program, ...(/^incus-admin:/m.test(readFileSync('/etc/group', 'utf8')) ? ['--group', 'incus-admin'] : [])],
  env: { PATH: process.env['PATH'] ?? '/usr/sbin:/usr/bin:/sbin:/bin', INCUS_DIR: dir },
});

export const OWN_UNITS = ['incusd.socket', 'incusd.service'];
export const STOCK_UNITS = ['incus.socket', 'incus.service'];
