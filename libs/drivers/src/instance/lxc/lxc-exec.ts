import { Fault } from '@incus/base/fault.js';
import { startControlled, type ControlledProcess, SESSION } from '../../host/programs/process.js';
import type { ProcessIdentity } from '../../host/kernel/detached.js';
import { CUT_NOTICE, RECORDED } from '../recorded-output.js';
import { RING_BYTES } from '../ring-log.js';
import type { ExecRequest, ExecSession } from '../sessions.js';
import { personalityName } from './lxc-config.js';
import { SocketHandover } from './socket-handover.js';

export interface ExecPlace {
  readonly sidecarPath: string;
  readonly init: ProcessIdentity;
  readonly architecture: string;
  /** The cgroups to join, as `joinableGroups` returns them. */
  readonly groups: readonly string[];
  /** File that keeps the container's system call filter between commands. */
  readonly filterCache: string;
  /** Resource limits by their LXC names, as `kernelLimits` gives them. */
  readonly limits: ReadonlyMap<string, string>;
  /** The `oom_score_adj` of the command. */
  readonly oomPriority: number;
}

const PER_LINUX32 = 8;

/** How much of a failed sidecar's stderr goes into the message, in bytes. */
const COMPLAINT_MAX = 4096;

/** Runs a command inside. Resolves when it runs. @throws Fault `internal` saying why it cannot. */
export async function execInside(place: ExecPlace, request: ExecRequest): Promise<ExecSession> {
  const handover = request.stdoutSocket === undefined ? undefined : SocketHandover.of(request.stdoutSocket);
  try {
    return await start(place, request, handover);
  } catch (error) {
    handover?.end(true);
    throw error;
  }
}

async function start(place: ExecPlace, request: ExecRequest, handover: SocketHandover | undefined): Promise<ExecSession> {
  const { terminal, output } = request;
  const limits = [...place.limits].map(([name, value]) => `${name}=${value}`);
  // LXC sets this variable for every process in a container.
  const variables = Object.entries({ container: 'lxc', ...request.environment }).map(([key, value]) => `${key}=${value}`);
  if (variables.some((variable) => variable.includes('\0'))) throw new Fault('invalid', 'An environment variable contains a NUL character');
  // Every user of the host can read arguments. The names are neutral, so that a variable such as LD_PRELOAD cannot affect the sidecar.
  const carriers = Object.fromEntries(variables.map((variable, at) => [`INCUS_VARIABLE_${at}`, variable]));
  const personality = personalityName(place.architecture) === 'linux32' ? PER_LINUX32 : 0;
  const { sidecarPath, oomPriority } = place;
  const program = oomPriority === 0 ? ([sidecarPath] as const) : (['choom', `--adjust=${oomPriority}`, '--', sidecarPath] as const);
  const child = await startControlled(
    [
      ...program,
      'exec',
      ...[place.init.pid, place.init.startTicks, request.user, request.group, personality].map(String),
      request.cwd === '' ? '/' : request.cwd,
      place.filterCache,
      terminal === undefined ? '-' : `${terminal.width}x${terminal.height}`,
      ...(output === undefined ? [handover === undefined ? '-' : `socket:${handover.name}`, '-'] : [output.stdout, output.stderr]),
      ...[String(place.groups.length), ...place.groups],
      ...[String(limits.length), ...limits],
      ...[String(variables.length), ...Object.keys(carriers)],
      ...request.command,
    ],
    {
      ...SESSION,
      env: {
        ...carriers,
        ...recordingLimits(output),
        ...(request.requiresCwd && { INCUS_NEEDS_CWD: '1' }),
        INCUS_GROUPS: (request.groups ?? []).join(','),
      },
    },
  );
  await awaitRunning(child, request);
  handover?.watch(child.control);
  child.control.resume();
  const order = (line: string): void => {
    if (child.control.writable) child.control.write(`${line}\n`);
  };
  return {
    stdin: child.stdin,
    stdout: child.stdout,
    stderr: terminal === undefined ? child.stderr : undefined,
    exited: child.exited,
    resize: (width, height) => order(`w ${width} ${height}`),
    signal: (number) => order(`s ${number}`),
    abort: () => order('k'),
  };
}

function recordingLimits(output: ExecRequest['output']): Record<string, string> {
  if (output?.detachedIn !== undefined) return { INCUS_DETACHED: output.detachedIn, INCUS_RECORD_RING: String(RING_BYTES) };
  if (output?.room === undefined) return {};
  return { INCUS_RECORD_ROOM: output.room, INCUS_RECORD_BYTES: String(RECORDED.fileBytes), INCUS_RECORD_NOTICE: CUT_NOTICE };
}

/** The sidecar's first line on the control stream is "p PID" or "e REASON"; without one, what it wrote to stderr. */
async function awaitRunning(child: ControlledProcess, { terminal, cwd }: ExecRequest): Promise<void> {
  const answer = await firstLine(child);
  if (answer.startsWith('p ')) {
    // With a terminal the command has no stderr of its own; what is left on it is the sidecar's.
    if (terminal !== undefined) child.stderr.resume();
    return;
  }
  const reason = answer.startsWith('e ') ? answer.slice(2).trim() : await complaint(child);
  child.control.resume();
  child.stdin.destroy();
  child.stdout.destroy();
  const cwdProblem = /^change directory: (.*)/.exec(reason)?.[1];
  if (cwdProblem !== undefined) throw new Fault('invalid', `Cannot run the command in the directory ${JSON.stringify(cwd)}: ${cwdProblem}`);
  throw new Fault('internal', `Failed to run command in the instance: ${reason}`);
}

function firstLine({ control }: ControlledProcess): Promise<string> {
  return new Promise((resolve) => {
    let text = '';
    const finish = (line: string): void => {
      control.removeAllListeners('data');
      resolve(line);
    };
    control.on('data', (chunk: Buffer) => {
      text += chunk.toString('utf8');
      const end = text.indexOf('\n');
      if (end < 0) return;
      finish(text.slice(0, end));
      // Further lines are for the handover.
      control.pause().unshift(text.slice(end + 1));
    });
    control.once('end', () => finish(text));
    control.once('close', () => finish(text));
  });
}

async function complaint({ stderr, exited }: ControlledProcess): Promise<string> {
  let text = '';
  for await (const chunk of stderr as AsyncIterable<Buffer>) if (text.length < COMPLAINT_MAX) text += chunk.toString('utf8');
  const code = await exited;
  return text.trim() || `exit status ${code}`;
}
