import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import type { Duplex } from 'node:stream';
import { Inject, Injectable } from '@nestjs/common';
import { WebSocketServer } from 'ws';
import { Fault } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { canRecognizeGuests, type Guest } from '@incus/drivers/instance/capabilities/guest-connections.js';
import { clock } from '../../core/clock.js';
import { Settings } from '../../core/config/settings.js';
import { keepAlive } from '../../core/events/events.upgrade.js';
import { receiveJson, requireBody } from '../../core/http/body.js';
import { answerFor, errorBody } from '../../core/http/fault.filter.js';
import { type Listener, listenUnix } from '../../core/http/listeners.js';
import { queryOf } from '../../core/http/request.js';
import { withoutUpgrade } from '../../core/http/upgrades.js';
import { type GuestEvent, GuestEvents } from '../guest/guest-events.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { hasGuestApi } from '../core/security-keys.js';
import { Log } from '../../core/log.js';
import { GuestAllowances } from './guest-allowance.js';
import { GuestApiService, notAuthorized } from './guest-api.service.js';
import { GuestImages } from './guest-images.js';

/** Guests are anybody: what they may send is small, and soon. */
export const GUEST_HTTP_LIMITS = {
  maxHeaderSize: 16 * 1024,
  headersTimeout: 10_000,
  requestTimeout: 20_000,
  connectionsCheckingInterval: 5_000,
};
export const GUEST_BODY_BYTES_MAX = 16 * 1024;
/** A connection on which nothing moves, such as that of a client that does not read its answer. */
const IDLE_MS = 30_000;
/** Events that a guest has not read yet. */
const BACKLOG_BYTES_MAX = 1024 * 1024;
/** Processes that are in no instance share an allowance. */
const STRANGERS = 0;

/**
 * The socket of the guest API, one for all instances of this member.
 *
 * 1. Who asks is decided when the connection is made, by the driver, and holds for one run of the instance.
 * 2. A connection has one request at a time, and an instance its allowance.
 * 3. Nothing that a guest does throws where nobody catches: that would end the daemon.
 */
@Injectable()
export class GuestApiListener {
  private readonly guests = new WeakMap<Duplex, Guest>();
  private readonly busy = new WeakSet<Duplex>();
  private readonly allowances = new GuestAllowances(() => clock.nowMs());
  private readonly sockets = new WebSocketServer({ noServer: true, maxPayload: 1024, perMessageDeflate: false });
  private listener: Listener | undefined;

  constructor(
    @Inject(GuestApiService) private readonly api: GuestApiService,
    @Inject(GuestImages) private readonly images: GuestImages,
    @Inject(GuestEvents) private readonly events: GuestEvents,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Settings private readonly settings: Settings,
    @Log private readonly log: Log,
  ) {}

  /** Instances run without it: a failure is logged. */
  async start(): Promise<void> {
    const handlers = {
      connection: (socket: Socket) => this.admit(socket),
      request: (request: IncomingMessage, response: ServerResponse) => void this.serve(request, response),
      upgrade: (request: IncomingMessage, socket: Duplex, head: Buffer) => this.upgrade(request, socket, head),
    };
    const path = join(this.settings.paths.guestApi, 'sock');
    try {
      this.listener = await listenUnix(path, undefined, handlers, { mode: 0o666, http: GUEST_HTTP_LIMITS });
    } catch (error) {
      this.log.error({ err: error }, 'instances cannot reach the guest API');
    }
  }

  async stop(): Promise<void> {
    await this.listener?.close();
  }

  private admit(socket: Socket): void {
    const guest = this.guestOf(socket);
    const disconnect = this.allowances.connect(guest?.instanceId ?? STRANGERS);
    if (disconnect === undefined) return void socket.destroy();
    socket.once('close', disconnect);
    socket.setTimeout(IDLE_MS);
    if (guest !== undefined) this.guests.set(socket, guest);
  }

  private guestOf(socket: Socket): Guest | undefined {
    try {
      for (const driver of this.runtime.allDrivers) {
        const guest = canRecognizeGuests(driver) ? driver.guestOf(socket) : undefined;
        if (guest !== undefined) return guest;
      }
    } catch (error) {
      // It may end while we look, or there are no descriptors left.
      this.log.warn({ err: error }, 'could not identify guest API client');
    }
    return undefined;
  }

  private async serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { socket } = request;
    // Nobody sends the next request before the answer to the last one but who wants to fill our memory.
    if (this.busy.has(socket)) return void socket.destroy();
    this.busy.add(socket);
    response.on('error', () => response.destroy());
    response.once('close', () => this.busy.delete(socket));
    socket.setTimeout(IDLE_MS);
    const path = pathOf(request);
    const fingerprint = /^\/1\.0\/images\/([^/]+)\/export$/.exec(path)?.[1];
    try {
      const instance = await this.sender(socket);
      if (path === '/1.0/events') return this.stream(instance, request, response);
      if (fingerprint !== undefined) return await this.images.send(instance, fingerprint, request, response);
      const isChange = request.method === 'PATCH';
      if (isChange && !this.allowances.mayChange(instance.id))
        throw new Fault('too-many', 'Too many changes through the guest API; try again later');
      const body = isChange ? requireBody(await receiveJson(request, GUEST_BODY_BYTES_MAX)) : undefined;
      const answer = await this.api.answer(instance, { method: request.method ?? '', path, body });
      const [type, text] =
        'json' in answer ? ['application/json', `${JSON.stringify(answer.json)}\n`] : ['application/octet-stream', answer.text];
      response.writeHead(200, { 'content-type': type, 'content-length': Buffer.byteLength(text) }).end(text);
    } catch (error) {
      this.refuse(response, error, fingerprint !== undefined);
    }
  }

  /** The instance that a request comes from, when it is its turn. @throws Fault in the contract's words */
  private async sender(socket: Duplex): Promise<InstanceRecord> {
    const guest = this.guests.get(socket);
    const waitMs = this.allowances.request(guest?.instanceId ?? STRANGERS);
    if (waitMs === undefined) throw new Fault('too-many', 'Too many requests to the guest API; try again later');
    if (waitMs > 0) await clock.sleep(waitMs);
    if (guest === undefined || this.runtime.handle(guest.instanceId)?.pid !== guest.initPid)
      throw new Fault('internal', 'pid not in container?');
    if (!guest.isRoot) throw new Fault('unauthenticated', 'Access denied for non-root user');
    return this.api.instance(guest.instanceId);
  }

  private refuse(response: ServerResponse, error: unknown, isImage: boolean): void {
    const { status, message } = answerFor(error);
    if (!(error instanceof Fault) && status >= 500) this.log.error({ err: error }, 'guest API request failed');
    if (response.headersSent) return void response.destroy();
    // Images are answered as everywhere else, also when there are none.
    const [type, body] = isImage
      ? ['application/json', errorBody(status, message)]
      : ['text/plain; charset=utf-8', Buffer.from(`${message}\n`)];
    response.writeHead(status, { 'content-type': type, 'x-content-type-options': 'nosniff', 'content-length': body.length }).end(body);
  }

  /** Events for clients without websockets: a body that does not end, a line each. */
  private stream(instance: InstanceRecord, request: IncomingMessage, response: ServerResponse): void {
    if (!hasGuestApi(instance.expandedConfig)) throw notAuthorized();
    request.socket.setTimeout(0);
    // What reads this may know no chunks.
    response.useChunkedEncodingByDefault = false;
    response.writeHead(200, { 'content-type': 'application/json', 'x-content-type-options': 'nosniff' }).flushHeaders();
    const stop = this.events.listen(instance.id, {
      types: typesOf(request),
      deliver: (event) => {
        if (response.writableLength > BACKLOG_BYTES_MAX) response.destroy();
        else response.write(`${textOf(event)}\n`);
      },
      end: () => response.end(),
    });
    response.once('close', stop);
  }

  private upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    socket.on('error', () => socket.destroy());
    const isSocket = (request.headers.upgrade ?? '').toLowerCase() === 'websocket' && pathOf(request) === '/1.0/events';
    if (!isSocket) return withoutUpgrade(request, socket, (plain, response) => void this.serve(plain, response));
    this.sender(request.socket)
      .then((instance) => {
        if (!hasGuestApi(instance.expandedConfig)) throw notAuthorized();
        this.sockets.handleUpgrade(request, socket, head, (client) => {
          request.socket.setTimeout(0);
          const stopPinging = keepAlive(client);
          const stop = this.events.listen(instance.id, {
            types: typesOf(request),
            deliver: (event) => (client.bufferedAmount > BACKLOG_BYTES_MAX ? client.terminate() : client.send(textOf(event))),
            end: () => client.close(),
          });
          client.on('error', () => client.terminate());
          client.once('close', () => {
            stop();
            stopPinging();
          });
        });
      })
      .catch((error: unknown) => withoutUpgrade(request, socket, (_plain, response) => this.refuse(response, error, false)));
  }
}

const textOf = ({ type, timestamp, metadata }: GuestEvent): string => JSON.stringify({ type, timestamp, metadata });

const pathOf = (request: IncomingMessage): string => (request.url ?? '').split('?')[0] ?? '';

function typesOf(request: IncomingMessage): ReadonlySet<string> {
  const asked = queryOf({ url: request.url ?? '' }).get('type') ?? '';
  return new Set((asked === '' ? 'config,device' : asked).split(','));
}
