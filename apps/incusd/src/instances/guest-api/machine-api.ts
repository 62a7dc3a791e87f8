import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import { Inject, Injectable } from '@nestjs/common';
import { Fault, messageOf } from '@incus/base/fault.js';
import { syncEnvelope } from '@incus/api/values/envelope.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { canConnectGuests } from '@incus/drivers/instance/capabilities/guest-connections.js';
import type { VmSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { clock } from '../../core/clock.js';
import { receiveJson, requireBody } from '../../core/http/body.js';
import { answerFor, errorBody } from '../../core/http/fault.filter.js';
import { GuestEvents } from '../guest/guest-events.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { instanceKey } from '../../core/access/qualified-names.js';
import { hasGuestApi } from '../core/security-keys.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { Log } from '../../core/log.js';
import { GuestAllowances } from './guest-allowance.js';
import { GUEST_BODY_BYTES_MAX, GUEST_HTTP_LIMITS } from './guest-api-listener.js';
import { GuestApiService } from './guest-api.service.js';

/**
 * The guest API for virtual machines: their agents relay what programs ask there, and get the envelope of the API for clients.
 * Events go the other way: they are sent to the agent.
 */
@Injectable()
export class MachineApi {
  private readonly instanceIds = new WeakMap<Duplex, number>();
  private readonly events = new Map<number, () => void>();
  private readonly allowances = new GuestAllowances(() => clock.nowMs());
  private readonly server = createServer(GUEST_HTTP_LIMITS, (request, response) => void this.serve(request, response));
  private stops: (() => Promise<void> | void)[] = [];

  constructor(
    @Inject(GuestApiService) private readonly api: GuestApiService,
    @Inject(GuestEvents) private readonly guestEvents: GuestEvents,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Log private readonly log: Log,
  ) {}

  /** Instances run without it: a failure is logged. */
  async start(): Promise<void> {
    for (const driver of this.runtime.allDrivers) {
      if (!canConnectGuests(driver)) continue;
      const serving = { find: (key: string) => this.find(key), serve: (key: string, connection: Duplex) => this.admit(key, connection) };
      try {
        this.stops.push(await driver.listenToGuests(serving));
      } catch (error) {
        this.log.error({ err: error }, 'VMs cannot reach the guest API');
      }
    }
    this.stops.push(this.runtime.onChange((id) => this.follow(id)));
    for (const id of this.runtime.runningIds()) this.follow(id);
  }

  async stop(): Promise<void> {
    for (const stop of this.stops.splice(0)) await stop();
    for (const stop of this.events.values()) stop();
    this.events.clear();
  }

  /** Only what runs here can ask. */
  private recordOf(key: string): InstanceRecord | undefined {
    for (const id of this.runtime.runningIds()) {
      const record = this.recordNow(id);
      if (record !== undefined && instanceKey(record.project, record.name) === key) return record;
    }
    return undefined;
  }

  /** @returns Undefined for one that was just deleted. */
  private recordNow(id: number): InstanceRecord | undefined {
    try {
      return this.api.instance(id);
    } catch (error) {
      if (error instanceof Fault && error.kind === 'not-found') return undefined;
      throw error;
    }
  }

  private find(key: string): VmSpec | undefined {
    const record = this.recordOf(key);
    const spec = record === undefined ? undefined : this.specs.known(record);
    return spec?.type === 'virtual-machine' ? spec : undefined;
  }

  private admit(key: string, connection: Duplex): void {
    const id = this.recordOf(key)?.id;
    const disconnect = id === undefined ? undefined : this.allowances.connect(id);
    if (id === undefined || disconnect === undefined) return void connection.destroy();
    connection.once('close', disconnect);
    this.instanceIds.set(connection, id);
    this.server.emit('connection', connection);
  }

  private async serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const send = (status: number, body: Buffer | string): void =>
      void response.writeHead(status, { 'content-type': 'application/json', 'content-length': Buffer.byteLength(body) }).end(body);
    response.on('error', () => response.destroy());
    try {
      const instance = await this.sender(request.socket);
      const isChange = request.method === 'PATCH';
      if (isChange && !this.allowances.mayChange(instance.id))
        throw new Fault('too-many', 'Too many changes through the guest API; try again later');
      const body = isChange ? requireBody(await receiveJson(request, GUEST_BODY_BYTES_MAX)) : undefined;
      const answer = await this.api.answer(instance, {
        method: request.method ?? '',
        path: (request.url ?? '').split('?')[0] ?? '',
        body,
      });
      send(200, `${JSON.stringify(syncEnvelope('json' in answer ? answer.json : answer.text))}\n`);
    } catch (error) {
      const { status, message } = answerFor(error);
      if (!(error instanceof Fault) && status >= 500) this.log.error({ err: error }, 'guest API request failed');
      if (response.headersSent) response.destroy();
      else send(status, errorBody(status, message));
    }
  }

  private async sender(connection: Duplex): Promise<InstanceRecord> {
    const id = this.instanceIds.get(connection) ?? 0;
    const waitMs = this.allowances.request(id);
    if (waitMs === undefined) throw new Fault('too-many', 'Too many requests to the guest API; try again later');
    if (waitMs > 0) await clock.sleep(waitMs);
    return this.api.instance(id);
  }

  /** Sends a running guest's agent what concerns it, for as long as it may know. */
  private follow(id: number): void {
    const record = this.runtime.isRunning(id) ? this.recordNow(id) : undefined;
    const driver = record === undefined ? undefined : this.runtime.driver(record.type);
    if (record === undefined || driver === undefined || !canConnectGuests(driver) || !hasGuestApi(record.expandedConfig)) {
      this.events.get(id)?.();
      this.events.delete(id);
      return;
    }
    if (this.events.has(id)) return;
    const stop = this.guestEvents.listen(id, {
      types: new Set(['config', 'device']),
      deliver: (event) =>
        void driver
          .notifyGuest(this.specs.known(this.api.instance(id)), event)
          .catch((error: unknown) =>
            this.log.warn({ instance: record.name, reason: messageOf(error) }, 'could not send an event to the VM agent'),
          ),
      end: () => void this.events.delete(id),
    });
    this.events.set(id, stop);
  }
}
