import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { DetachedCommandsPost } from '@incus/api/instances/instance-command.js';
import type { InstanceExecControl, InstanceExecPost } from '@incus/api/instances/instance-exec.js';
import { LIFETIME_KEYS } from '@incus/api/instances/lifetime.js';
import { isCut, makeRoom } from '@incus/drivers/instance/recorded-output.js';
import type { ExecRequest, ExecSession } from '@incus/drivers/instance/sessions.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { WebSocket } from 'ws';
import { type Caller, link } from '../../core/access/caller.js';
import { keepAlive } from '../../core/events/events.upgrade.js';
import { type EventHub, EventHubOf } from '../../core/events/event-hub.js';
import { receiveStream, sendStream, whenClosed } from '@incus/drivers/instance/socket-stream.js';
import { type Operation, RefusedWork } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { SecretSockets } from '../../core/operations/secret-sockets.js';
import { eventOf } from '../core/instance-events.js';
import { InstanceLogs } from '../logs/instance-logs.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { resourcesOf } from '../core/instance-resources.js';
import { runningEnvironment } from '../oci/running-application.js';
import { applicationProcess, type ExecProcess } from './application-exec.js';
import { refuseKeptReady } from '../core/kept-ready.js';

interface Recording {
  readonly stdout: string;
  readonly stderr: string;
  readonly room?: string;
  /** For the operation. */
  readonly metadata: Readonly<Record<string, unknown>>;
}

const DROPPED: Recording = { stdout: '/dev/null', stderr: '/dev/null', metadata: {} };

type CommandPost = DetachedCommandsPost & Partial<InstanceExecPost>;

type SocketName = '0' | '1' | '2' | 'control';

const SIGKILL = 9;
/** The size limit of a control message. */
const CONTROL_BYTES_MAX = 32_768;

/** `POST /1.0/instances/{name}/exec`: runs a command in the instance. Its output goes to websockets or files, or is dropped. */
@Injectable()
export class ExecService {
  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(InstanceLogs) private readonly logs: InstanceLogs,
    @EventHubOf private readonly events: EventHub,
  ) {}

  async exec(caller: Caller, instance: InstanceRecord, post: InstanceExecPost): Promise<Operation> {
    const request = await this.prepare(instance, post);
    if (post.interactive && post['record-output']) throw invalid('Cannot use "interactive" in combination with "record-output"');
    return post['wait-for-websocket']
      ? this.withSockets(caller, instance, post, request)
      : this.withoutSockets(caller, instance, post, request);
  }

  /** @throws Fault `invalid` if the command cannot run now */
  async prepare(instance: InstanceRecord, post: CommandPost): Promise<ExecRequest> {
    if (!this.runtime.isRunning(instance.id)) throw invalid('Instance is not running', coded('instance-stopped'));
    if (this.runtime.isFrozen(instance.id)) throw invalid('Instance is frozen', coded('instance-frozen'));
    const execProcess = await this.processOf(instance, post);
    if (execProcess.command.length === 0) throw invalid('No command specified');
    return this.requestOf(instance, post, execProcess);
  }

  /** Runs a command whose output goes to files. @returns The exit status of its session */
  async runUnattended(caller: Caller, instance: InstanceRecord, request: ExecRequest): Promise<number> {
    const session = await this.open(caller, instance, request);
    session.stdin.end();
    for (const stream of [session.stdout, session.stderr]) stream?.resume();
    return session.exited;
  }

  private withSockets(caller: Caller, instance: InstanceRecord, post: InstanceExecPost, request: ExecRequest): Operation {
    const names: readonly SocketName[] = post.interactive ? ['control', '0'] : ['control', '0', '1', '2'];
    const sockets = new SecretSockets<SocketName>(names);
    const required = post.interactive ? names : (['0', '1', '2'] as const);
    return this.operations.begin(caller, {
      class: 'websocket',
      description: 'Executing command',
      project: instance.project,
      resources: resourcesOf(instance),
      metadata: { fds: sockets.secrets, command: post.command, environment: request.environment, interactive: post.interactive },
      secrets: secretsOf(request),
      connect: (secret, accept) => sockets.connect(secret, accept),
      onlyForItsCaller: true,
      cancellable: true,
      outlastsDrain: true,
      // A short command may finish before the client has connected the optional socket.
      welcomesLate: (secret) => sockets.isAwaited(secret),
      run: async (operation, signal) => {
        const stops: (() => void)[] = [];
        try {
          await sockets.wait(required, signal);
          const session = await this.open(caller, instance, { ...request, stdoutSocket: sockets.get('1') });
          const kill = (): void => session.signal(SIGKILL);
          if (signal.aborted) kill();
          signal.addEventListener('abort', kill);
          stops.push(() => signal.removeEventListener('abort', kill));
          for (const name of names) sockets.whenConnected(name, (socket) => void stops.push(keepAlive(socket)));
          sockets.whenConnected('control', (socket) => control(socket, session));
          const status = post.interactive ? await runInteractive(session, sockets) : await runStreams(session, sockets);
          this.finish(operation, status, {});
        } finally {
          for (const stop of stops) stop();
          sockets.closeAll();
        }
      },
    });
  }

  private withoutSockets(caller: Caller, instance: InstanceRecord, post: InstanceExecPost, request: ExecRequest): Operation {
    return this.operations.begin(caller, {
      description: 'Executing command',
      project: instance.project,
      // As in Incus, only an operation without websockets also lists the legacy `containers` resource.
      resources: { ...resourcesOf(instance), containers: resourcesOf(instance).instances },
      secrets: secretsOf(request),
      run: async (operation) => {
        const output = post['record-output'] ? await this.recording(operation, instance) : DROPPED;
        const status = await this.runUnattended(caller, instance, { ...request, output });
        const isTruncated = output !== DROPPED && ((await isCut(output.stdout)) || (await isCut(output.stderr)));
        this.finish(operation, status, { ...output.metadata, ...(isTruncated ? { x_output_truncated: true } : {}) });
      },
    });
  }

  private async open(caller: Caller, instance: InstanceRecord, request: ExecRequest): Promise<ExecSession> {
    const handle = this.runtime.requireHandle(instance.id);
    const session = await this.runtime.driver(instance.type).exec(this.specs.known(instance), handle, request);
    this.events.lifecycle(eventOf(caller, 'instance-exec', instance, { command: request.command }));
    return session;
  }

  /** 126 and 127 mean that nothing ran: the operation fails, as in Incus, and still carries the status. */
  private finish(operation: Operation, status: number, metadata: Readonly<Record<string, unknown>>): void {
    operation.updateMetadata({ ...metadata, return: status });
    if (status === 127) throw new RefusedWork('Command not found');
    if (status === 126) throw new RefusedWork('Command not executable');
  }

  /** The background processes of a command in a container keep writing to its files. */
  private async recording(operation: Operation, instance: InstanceRecord): Promise<Recording> {
    const folder = this.logs.execOutputFolder(instance);
    const file = (stream: string): string => `exec_${operation.id}.${stream}`;
    const url = (stream: string): string => link(instance.project, 'instances', instance.name, 'logs', 'exec-output', file(stream));
    return {
      room: await makeRoom(folder),
      stdout: join(folder, file('stdout')),
      stderr: join(folder, file('stderr')),
      metadata: { output: { '1': url('stdout'), '2': url('stderr') } },
    };
  }

  private async processOf(instance: InstanceRecord, post: CommandPost): Promise<ExecProcess> {
    if (!post.x_application) return { command: post.command, uid: post.user, gid: post.group, groups: [] };
    return applicationProcess(this.specs.known(instance), instance.expandedConfig, post.command, post.x_application);
  }

  private async requestOf(
    instance: InstanceRecord,
    post: CommandPost,
    { command, uid, gid, groups, home }: ExecProcess,
  ): Promise<ExecRequest> {
    refuseKeptReady(instance);
    const configured = await runningEnvironment(this.specs.known(instance), instance.expandedConfig, home);
    const environment: Record<string, string> = { ...configured, ...post.environment };
    environment['PATH'] ??= '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
    if (uid === 0) {
      environment['HOME'] ??= '/root';
      environment['USER'] ??= 'root';
    }
    environment['LANG'] ??= 'C.UTF-8';
    for (const [key, value] of Object.entries(environment))
      if (key === '' || `${key}${value}`.includes('\0') || key.includes('=')) throw invalid(`Invalid environment variable "${key}"`);
    return {
      command,
      environment: Object.fromEntries(Object.entries(environment).sort(([a], [b]) => (a < b ? -1 : 1))),
      user: uid,
      group: gid,
      groups,
      cwd: post.cwd || instance.expandedConfig['oci.cwd'] || (environment['HOME'] ?? '/'),
      // Incus ignores a missing directory, but has no runs.
      requiresCwd: post.cwd !== '' && instance.config[LIFETIME_KEYS.holder] !== undefined,
      terminal: post.interactive ? { width: post.width ?? 0, height: post.height ?? 0 } : undefined,
    };
  }
}

async function runInteractive(session: ExecSession, sockets: SecretSockets<SocketName>): Promise<number> {
  const socket = sockets.get('0');
  const sent = socket === undefined ? Promise.resolve() : sendStream(session.stdout, socket);
  if (socket !== undefined) {
    receiveStream(socket, session.stdin);
    socket.resume();
  }
  const status = await session.exited;
  await sent;
  return status;
}

async function runStreams(session: ExecSession, sockets: SecretSockets<SocketName>): Promise<number> {
  const stdin = sockets.get('0');
  const stdout = sockets.get('1');
  const stderr = sockets.get('2');
  const sent = [
    ...(stdout === undefined ? [] : [sendStream(session.stdout, stdout)]),
    ...(stderr === undefined || session.stderr === undefined ? [] : [sendStream(session.stderr, stderr)]),
  ];
  if (stdin !== undefined) {
    receiveStream(stdin, session.stdin);
    stdin.resume();
  }
  // A closed output socket means that the client is gone, unless the control socket is still open.
  stdout?.resume();
  stderr?.resume();
  if (stdout !== undefined)
    whenClosed(stdout, () => {
      if (sockets.get('control') === undefined) session.signal(SIGKILL);
    });
  const status = await session.exited;
  await Promise.all(sent);
  return status;
}

/** Window sizes and signals; losing this socket kills the command, as in Incus. */
function control(socket: WebSocket, session: ExecSession): void {
  socket.on('message', (data: Buffer) => {
    if (data.length > CONTROL_BYTES_MAX) return socket.terminate();
    const message = parseControl(data);
    if (message === undefined) return;
    if (message.command === 'window-resize') session.resize(Number(message.args['width']), Number(message.args['height']));
    else if (message.command === 'signal') session.signal(message.signal);
  });
  let over = false;
  const end = (): void => void (over = true);
  // The command may also end because its VM stops.
  session.exited.then(end, end);
  whenClosed(socket, () => {
    if (!over) session.signal(SIGKILL);
  });
  socket.resume();
}

function parseControl(data: Buffer): InstanceExecControl | undefined {
  try {
    const message = JSON.parse(data.toString('utf8')) as Partial<InstanceExecControl>;
    return { command: String(message.command ?? ''), args: message.args ?? {}, signal: Number(message.signal ?? 0) };
  } catch {
    // Invalid JSON from the client is ignored; the command keeps running.
    return undefined;
  }
}

const secretsOf = ({ command, environment }: ExecRequest): string[] => [...command.slice(1), ...Object.values(environment)];
