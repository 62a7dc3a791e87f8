import { PassThrough, Readable, type Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setTimeout as pause } from 'node:timers/promises';
import type { WebSocket } from 'ws';
import { Fault } from '@incus/base/fault.js';
import { integer, struct, text, textMap } from '@incus/api/values/go-json.schema.js';
import { recordingTo } from '../../recorded-output.js';
import type { ExecRequest, ExecSession } from '../../sessions.js';
import { receiveStream, sendStream } from '../../socket-stream.js';
import type { AgentClient } from './agent-client.js';

type SocketName = 'control' | '0' | '1' | '2';

const Started = struct<{ readonly id: string; readonly metadata: { readonly fds: Record<string, string> } }>({
  id: text,
  metadata: struct<{ readonly fds: Record<string, string> }>({ fds: textMap }),
});

interface Outcome {
  readonly status_code: number;
  readonly err: string;
  readonly metadata: { readonly return: number };
}

/** Status codes of an operation that has not ended are 1xx. */
const isUnderWay = ({ status_code: code }: Outcome): boolean => code >= 100 && code < 200;
const POLL_MS = 100;
const SIGKILL = 9;

const Ended = struct<Outcome>({
  status_code: integer,
  err: text,
  metadata: struct<{ readonly return: number }>({ return: integer }),
});

/** Runs a command in the guest. Resolves when it runs. @throws Fault when it cannot */
export async function execThrough(agent: AgentClient, request: ExecRequest): Promise<ExecSession> {
  const { terminal, output } = request;
  const { id, metadata } = await agent.ask(Started, 'POST', '/1.0/exec', { body: bodyOf(request) });
  const path = (name: SocketName): string => `/1.0/operations/${encodeURIComponent(id)}/websocket?secret=${metadata.fds[name] ?? ''}`;
  const stdin = new PassThrough();
  const stdout = new PassThrough();
  const stderr = terminal === undefined ? new PassThrough() : undefined;
  const sockets: WebSocket[] = [];
  const open = (name: SocketName, target?: Writable): Promise<WebSocket> =>
    agent.openSocket(path(name), (socket) => {
      sockets.push(socket);
      if (target !== undefined) receiveStream(socket, target);
    });
  try {
    const [control, input] = await Promise.all([
      open('control'),
      open('0', terminal === undefined ? undefined : stdout),
      ...(stderr === undefined ? [] : [open('1', stdout), open('2', stderr)]),
    ]);
    // The sessions own the connections now, and close them when the command ends.
    void sendStream(stdin, input);
    const exited = endOf(agent, id).finally(() => {
      stdin.destroy();
      control.close();
      agent.prepareSpares();
    });
    // Some callers never await it.
    exited.catch(() => undefined);
    const order = (command: string, more: object): void => {
      if (control.readyState === control.OPEN) control.send(JSON.stringify({ command, ...more }));
    };
    const session: ExecSession = {
      ...{ stdin, stdout, stderr, exited },
      resize: (width, height) => order('window-resize', { args: { width: String(width), height: String(height) } }),
      signal: (signal) => order('signal', { signal }),
      abort: () => {
        order('signal', { signal: SIGKILL });
        for (const socket of sockets) if (socket !== control) socket.terminate();
        control.close();
      },
    };
    return output === undefined ? session : recorded(session, output);
  } catch (error) {
    for (const socket of sockets) socket.terminate();
    // The agent waits only seconds for these sockets. A starved guest needs longer for their handshakes, and would fail every attempt.
    agent.prepareSpares();
    throw error;
  }
}

const bodyOf = ({ command, environment, user, group, cwd, terminal }: ExecRequest): unknown => ({
  ...{ command, environment, user, group, cwd, ...terminal },
  ...{ interactive: terminal !== undefined, 'wait-for-websocket': true },
});

/** The exit status. 126 and 127 mean that nothing ran, for which the operation has an error as well. */
async function endOf(agent: AgentClient, id: string): Promise<number> {
  const path = `/1.0/operations/${encodeURIComponent(id)}`;
  const { err, metadata } = await agent
    .ask(Ended, 'GET', `${path}/wait`, { timeoutMs: 0 })
    // An operation that failed answers with its error only, and the agent of LXD 5.0 cannot wait.
    .catch(() => pollUntilEnded(agent, path))
    .catch((cause: unknown) => {
      // The error text of Incus for a guest that stopped, or lost its agent.
      throw new Fault('internal', 'Disconnected', {}, { cause });
    });
  if (err !== '' && metadata.return !== 126 && metadata.return !== 127) throw new Fault('internal', err);
  return metadata.return;
}

async function pollUntilEnded(agent: AgentClient, path: string): Promise<Outcome> {
  for (;;) {
    const outcome = await agent.ask(Ended, 'GET', path);
    if (!isUnderWay(outcome)) return outcome;
    await pause(POLL_MS);
  }
}

/** The output goes to files of the host, and the session has none. */
function recorded(session: ExecSession, { stdout, stderr, room }: NonNullable<ExecRequest['output']>): ExecSession {
  session.stdin.end();
  const append = (path: string): Writable => recordingTo(path, room);
  const written = [
    pipeline(session.stdout, append(stdout)),
    ...(session.stderr === undefined ? [] : [pipeline(session.stderr, append(stderr))]),
  ];
  const nothing = (): Readable => Readable.from([]);
  return {
    ...session,
    stdout: nothing(),
    stderr: session.stderr === undefined ? undefined : nothing(),
    exited: Promise.all([session.exited, ...written]).then(([status]) => status),
  };
}
