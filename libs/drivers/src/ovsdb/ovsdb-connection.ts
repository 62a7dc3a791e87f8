import { connect as connectPlain, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { Fault } from '@incus/base/fault.js';
import { JsonStream } from './json-stream.js';
import type { OvsdbRow, OvsdbValue } from './ovsdb-values.js';
import { chooseServer, ServerNotReady } from './server-choice.js';
import { ServerStatus, STATUS_REQUEST, type StatusUpdate } from './server-status.js';

/** Where a database is. */
export interface OvsdbRemote {
  /** As in `unix:/run/ovn/ovnnb_db.sock` or `ssl:192.0.2.1:6641,ssl:192.0.2.2:6641`. See {@link chooseServer} for the choice among them. */
  readonly addresses: string;
  /** Certificates in PEM, for `ssl:` addresses. */
  readonly tls?: { readonly ca: string; readonly cert: string; readonly key: string };
}

/** An operation of an OVSDB transaction. */
export type OvsdbOperation = Readonly<Record<string, unknown>> & { readonly op: string };

export interface OperationResult {
  readonly uuid?: readonly ['uuid', string];
  readonly rows?: readonly OvsdbRow[];
  readonly count?: number;
}

/** A condition in a transaction did not hold: someone else changed the database. */
export class OvsdbConflict extends Error {
  override readonly name = 'OvsdbConflict';
}

interface Message {
  readonly id?: unknown;
  readonly method?: string;
  readonly params?: readonly unknown[];
  readonly result?: unknown;
  readonly error?: unknown;
}

interface Waiting {
  resolve(result: unknown): void;
  reject(error: Error): void;
}

const CONNECT_MS = 5_000;
/** A server that is silent for longer counts as lost. */
const ANSWER_MS = 30_000;
/** An echo is sent after one such interval without data. After three the server counts as lost, if others can replace it. */
const PROBE_MS = 5_000;
const SILENT_PROBES = 3;
/** How often work is repeated when the server of a cluster is lost in the middle of it. */
export const FAILOVERS = 3;

const CUT_OFF = 'the server is cut off from its cluster';

/** One connection to a database server (RFC 7047): JSON-RPC 1.0 on a socket. */
export class OvsdbConnection {
  private readonly stream = new JsonStream();
  private readonly waiting = new Map<number, Waiting>();
  private lastId = 0;
  private failure: Fault | undefined;
  private isClosedHere = false;
  private readonly probe = setInterval(() => this.probeServer(), PROBE_MS).unref();
  /** Probe intervals since the server last sent data. Counted, not timed: a pause of this process is not the server's fault. */
  private silence = 0;

  /** Called with the method and parameters of each notification. */
  onNotification: (method: string, params: readonly unknown[]) => void = () => undefined;
  onClose: () => void = () => undefined;

  /** @param hasAlternatives The remote names other servers too. */
  private constructor(
    private readonly socket: Socket,
    private readonly status: ServerStatus,
    private readonly hasAlternatives: boolean,
  ) {
    socket.setEncoding('utf8');
    socket.on('data', (text: string) => this.receive(text));
    socket.on('error', (error) => this.end(error));
    socket.on('close', () => this.end(new Error('the server closed the connection')));
  }

  /**
   * @param database The one that will be used. Default: all of the server's must be usable.
   * @throws Fault `unavailable` when no server can be used, `invalid` for a malformed address or missing certificates.
   */
  static async connect({ addresses: list, tls }: OvsdbRemote, database?: string): Promise<OvsdbConnection> {
    const wrong = remoteError(list);
    if (wrong !== undefined) throw new Fault('invalid', wrong);
    const addresses = list.split(',').map((text) => text.trim());
    if (tls === undefined && addresses.some((address) => address.startsWith('ssl:')))
      throw new Fault('invalid', 'Set network.ovn.ca_cert, network.ovn.client_cert and network.ovn.client_key for an ssl: connection');
    return chooseServer(addresses, async (address, { signal, isLastRound }) => {
      const connection = new OvsdbConnection(await open(address, tls, signal), new ServerStatus(database), addresses.length > 1);
      const giveUp = (): void => connection.end(new Error('no answer'));
      // The kernel also accepts connections for a server that hangs.
      const timer = addresses.length > 1 ? setTimeout(giveUp, CONNECT_MS) : undefined;
      signal.addEventListener('abort', giveUp);
      try {
        signal.throwIfAborted();
        await connection.readStatus(isLastRound);
        return connection;
      } catch (error) {
        connection.close();
        throw error;
      } finally {
        clearTimeout(timer);
        signal.removeEventListener('abort', giveUp);
      }
    });
  }

  get role(): ServerStatus['role'] {
    return this.status.role;
  }

  /** The connection to a server of a cluster was lost: another server can resume the work. */
  get canFailOver(): boolean {
    return this.failure !== undefined && !this.isClosedHere && this.role !== 'standalone';
  }

  /**
   * @param onResult Gets the result before any notification that follows it, which the promise cannot guarantee.
   * @throws Fault `unavailable` when the connection ends first.
   */
  call(method: string, params: readonly unknown[], onResult?: (result: unknown) => void): Promise<unknown> {
    if (this.failure !== undefined) return Promise.reject(this.failure);
    this.lastId += 1;
    const id = this.lastId;
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => this.end(new Error(`no answer within ${ANSWER_MS / 1000} s`)), ANSWER_MS);
      const done = (): void => clearTimeout(timer);
      this.waiting.set(id, {
        resolve: (result) => (done(), resolve(result), onResult?.(result)),
        reject: (error) => (done(), reject(error)),
      });
      this.socket.write(JSON.stringify({ method, params, id }));
    });
  }

  /** All operations or none. @throws {@link OvsdbConflict} when a `wait` did not hold, Fault `internal` for other refusals. */
  async transact(database: string, operations: readonly OvsdbOperation[]): Promise<readonly OperationResult[]> {
    const results = (await this.call('transact', [database, ...operations])) as readonly (OperationResult & {
      readonly error?: string;
      readonly details?: string;
    })[];
    const at = results.findIndex((result) => result?.error !== undefined);
    const failed = results[at];
    if (failed?.error === undefined) return results;
    if (failed.error === 'timed out') throw new OvsdbConflict('the database was changed by another client');
    const operation = operations[at];
    const what = operation === undefined ? 'the transaction' : `${operation.op} in ${String(operation['table'] ?? database)}`;
    throw new Fault('internal', `OVSDB refused ${what}: ${failed.error}${failed.details === undefined ? '' : ` (${failed.details})`}`);
  }

  close(): void {
    this.isClosedHere ||= this.failure === undefined;
    this.end(new Error('the connection was closed'));
  }

  /** @throws {@link ServerNotReady}, or Error if the server lacks the database */
  private async readStatus(isLastRound: boolean): Promise<void> {
    const { status } = this;
    await this.call('monitor', STATUS_REQUEST, (initial) => status.update(initial as StatusUpdate));
    status.requireDatabase();
    if (status.isCutOff) throw new ServerNotReady(CUT_OFF);
    // A leader that stays behind for longer than an election takes is no deposed one.
    if (isLastRound && status.role === 'leader') status.acceptAsNewest();
    if (status.isStale) throw new ServerNotReady('the server has stale data');
  }

  private followStatus(update: StatusUpdate): void {
    const wasLeader = this.role === 'leader';
    this.status.update(update);
    if (this.status.isCutOff) this.end(new Error(CUT_OFF));
    else if (wasLeader && this.role !== 'leader' && this.hasAlternatives) this.end(new Error('the server is no longer the leader'));
  }

  private probeServer(): void {
    this.silence += 1;
    const limit = this.hasAlternatives ? SILENT_PROBES : ANSWER_MS / PROBE_MS;
    if (this.silence > limit) this.end(new Error(`no answer within ${(limit * PROBE_MS) / 1000} s`));
    else if (this.silence > 1) this.socket.write(JSON.stringify({ method: 'echo', params: [], id: 'probe' }));
  }

  private receive(text: string): void {
    this.silence = 0;
    try {
      for (const message of this.stream.push(text)) this.handle(message as Message);
    } catch (error) {
      this.end(error as Error);
    }
  }

  private handle({ id, method, params = [], result, error }: Message): void {
    // The server's keepalive probe.
    if (method === 'echo') return void this.socket.write(JSON.stringify({ id, result: params, error: null }));
    if (method === 'update') return this.followStatus(params[1] as StatusUpdate);
    if (method !== undefined) return this.onNotification(method, params);
    const waiting = this.waiting.get(Number(id));
    this.waiting.delete(Number(id));
    if (error === null || error === undefined) waiting?.resolve(result);
    else waiting?.reject(new Fault('internal', `OVSDB refused the request: ${JSON.stringify(error)}`));
  }

  private end(cause: Error): void {
    if (this.failure !== undefined) return;
    this.failure = new Fault('unavailable', `Lost the connection to OVSDB: ${cause.message}`);
    for (const waiting of this.waiting.values()) waiting.reject(this.failure);
    this.waiting.clear();
    clearInterval(this.probe);
    this.socket.destroy();
    this.onClose();
  }
}

/** Runs work on a connection of its own. With a clustered database the work must be safe to repeat: it is after a leader change. */
export async function withOvsdb<T>(remote: OvsdbRemote, work: (connection: OvsdbConnection) => Promise<T>): Promise<T> {
  for (let failovers = 0; ; failovers += 1) {
    const connection = await OvsdbConnection.connect(remote);
    try {
      return await work(connection);
    } catch (error) {
      if (!connection.canFailOver || failovers === FAILOVERS) throw error;
    } finally {
      connection.close();
    }
  }
}

/** A condition that selects the rows with this value in a column. */
export const whereIs = (column: string, value: OvsdbValue): readonly (readonly [string, string, OvsdbValue])[] => [[column, '==', value]];

const TCP = /^(tcp|ssl):(\[[0-9a-fA-F:.%\w]+\]|[^:]+):(\d+)$/;

/** @returns An error message if a list of addresses is invalid. */
export function remoteError(addresses: string): string | undefined {
  const wrong = addresses.split(',').find((text) => !/^unix:\/./.test(text.trim()) && !TCP.test(text.trim()));
  return wrong === undefined ? undefined : `Invalid OVSDB address "${wrong.trim()}": use unix:PATH, tcp:HOST:PORT or ssl:HOST:PORT`;
}

function open(address: string, tls: OvsdbRemote['tls'], signal: AbortSignal): Promise<Socket> {
  const [, kind, hostText = '', portText] = TCP.exec(address) ?? [];
  const [host, port] = [hostText.replace(/^\[|\]$/g, ''), Number(portText)];
  return new Promise((resolve, reject) => {
    const event = kind === 'ssl' ? 'secureConnect' : 'connect';
    const socket =
      kind === 'ssl'
        ? // Certificates of OVN name no host: who has one of this authority is meant.
          connectTls({ host, port, ...tls, checkServerIdentity: () => undefined })
        : kind === 'tcp'
          ? connectPlain({ host, port })
          : connectPlain({ path: address.slice('unix:'.length) });
    const timer = setTimeout(() => socket.destroy(new Error('no answer')), CONNECT_MS);
    const cancel = (): void => void socket.destroy(new Error('another server was chosen'));
    signal.addEventListener('abort', cancel);
    socket.once('error', reject);
    socket.once(event, () => {
      clearTimeout(timer);
      signal.removeEventListener('abort', cancel);
      socket.off('error', reject);
      if (socket instanceof Object && 'setNoDelay' in socket) socket.setNoDelay(true);
      resolve(socket);
    });
    socket.once('close', () => clearTimeout(timer));
  });
}
